package console

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneReadServesAllWhoWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := &feeds{interval: 2 * time.Second}
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		reads := 0
		read := func() *update { reads++; return &update{} }
		var watchers sync.WaitGroup
		for range maxStreams {
			f, leave := all.join("/")
			watchers.Go(func() {
				defer leave()
				got := 0
				for u := f.next(ctx, nil, read); u != nil; u = f.next(ctx, u, read) {
					got++
				}
				if got != 5 {
					t.Errorf("got %d updates in 9 s, want 5", got)
				}
			})
		}
		if f, _ := all.join("/queue"); f != nil {
			t.Error("there is no limit on streams")
		}
		watchers.Wait()
		<-time.After(time.Minute)
		if reads != 5 || len(all.byPage) != 0 {
			t.Errorf("got %d reads and %d feeds, want 5 and none", reads, len(all.byPage))
		}
	})
}

func TestOnlyChangedPartsAreSent(t *testing.T) {
	sent := map[string]string{}
	first := update{Parts: map[string]string{"a": "", "b": "1"}}.without(sent)
	second := update{Parts: map[string]string{"a": "", "b": "2"}}.without(sent)
	if len(first.Parts) != 2 || len(second.Parts) != 1 || second.Parts["b"] != "2" {
		t.Errorf("got %v, then %v", first.Parts, second.Parts)
	}
}

func TestJobsAreLimitedAndEndNoRelay(t *testing.T) {
	c := &Console{log: slog.New(slog.DiscardHandler)}
	c.life, c.end = context.WithCancel(t.Context())
	work := func(ctx context.Context, _ *job) (any, error) { <-ctx.Done(); panic("a bug") }
	for i := range maxJobs + 1 {
		if _, err := c.start(strconv.Itoa(i), work); errors.Is(err, errBusy) != (i == maxJobs) {
			t.Errorf("job %d: %v", i, err)
		}
	}
	first := c.jobs.find("0")
	if again, _ := c.start("0", work); again != first {
		t.Error("a job runs twice")
	}
	c.end()
	if c.jobs.wait(); first.err == nil {
		t.Error("a panic is no error")
	}
}

func TestPreviewsAreLimited(t *testing.T) {
	var all jobs
	began := time.Now()
	for i := range maxPreviews + 1 {
		if err := all.allowPreview("ada", began.Add(time.Duration(i)*time.Second)); (err != nil) != (i == maxPreviews) {
			t.Errorf("preview %d: %v", i, err)
		}
	}
	if err := errors.Join(all.allowPreview("bob", began), all.allowPreview("ada", began.Add(time.Hour))); err != nil {
		t.Error(err)
	}
}
