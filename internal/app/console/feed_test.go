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

	"github.com/weir-relay/weir/internal/app/web"
)

func TestOneReadServesAllWhoWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := &feeds{}
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		reads := 0
		read := func() *update { reads++; return &update{} }
		var watchers sync.WaitGroup
		for range maxStreams {
			f, leave := all.join("/", 2*time.Second)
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
		if f, _ := all.join("/queue", 2*time.Second); f != nil {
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
	c := &Console{Site: &web.Site{Log: slog.New(slog.DiscardHandler)}}
	c.Life, c.end = context.WithCancel(t.Context())
	work := func(ctx context.Context, _ *web.Job) (any, error) { <-ctx.Done(); panic("a bug") }
	for i := range web.MaxJobs + 1 {
		if _, err := c.Start(strconv.Itoa(i), work); errors.Is(err, web.ErrBusy) != (i == web.MaxJobs) {
			t.Errorf("job %d: %v", i, err)
		}
	}
	first := c.Jobs.Find("0")
	if again, _ := c.Start("0", work); again != first {
		t.Error("a job runs twice")
	}
	c.end()
	if c.Jobs.Wait(); first.Err == nil {
		t.Error("a panic is no error")
	}
}

func TestPreviewsAreLimited(t *testing.T) {
	var all web.Jobs
	began := time.Now()
	for i := range web.MaxPreviews + 1 {
		if err := all.AllowPreview("ada", began.Add(time.Duration(i)*time.Second)); (err != nil) != (i == web.MaxPreviews) {
			t.Errorf("preview %d: %v", i, err)
		}
	}
	if err := errors.Join(all.AllowPreview("bob", began), all.AllowPreview("ada", began.Add(time.Hour))); err != nil {
		t.Error(err)
	}
}
