package replication

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

func playPaced(t *testing.T, script func(*fake)) {
	t.Helper()
	playOver(t, func(*testing.T) (client, server net.Conn) {
		client, server = net.Pipe()
		return newPacer(client), server
	}, func(f *fake) {
		f.log.quiet = true
		f.pass(deliveriesRelation())
		script(f)
	})
}

// transaction returns one of so many items, as the server sends it.
func transaction(items int) (b []byte) {
	messages := slices.Concat([]raw{beginMessage()}, slices.Repeat([]raw{insertMessage("pending")}, items), []raw{commitMessage(beginning + 0x100)})
	for _, m := range messages {
		m = xlogData(time.Now(), m)
		b = append(b, raw{'d'}.int32(4+len(m)).bytes(string(m))...)
	}
	return b
}

// itemsOf returns how many items take so many bytes, and a few more.
func itemsOf(size int) int { return size/(len(transaction(2))-len(transaction(1))) + 1 }

// lone commits an item by itself: the server sends it message by message, and then says that there is no more. lone
// returns how late the item was read.
func (f *fake) lone() time.Duration {
	began := time.Now()
	f.pass(beginMessage(), insertMessage("pending"))
	late := time.Since(began)
	f.pass(commitMessage(beginning + 0x100))
	f.send(keepaliveMessage(beginning+0x100, time.Now(), 0))
	return late
}

func TestLoneItemsNeverWait(t *testing.T) {
	playPaced(t, func(f *fake) {
		for i := range 2 * bulkBytes / 300 {
			if late := f.lone(); late != 0 {
				t.Fatalf("item %d was read after %v", i, late)
			}
		}
	})
}

func TestBulkIsReadLate(t *testing.T) {
	playPaced(t, func(f *fake) {
		items := 0
		send := func(n int, want time.Duration) {
			t.Helper()
			began := time.Now()
			caughtUp := keepaliveMessage(beginning+0x100, began, 0)
			f.write(append(transaction(n), raw{'d'}.int32(4+len(caughtUp)).bytes(string(caughtUp))...))
			if late := time.Since(began); late != want {
				t.Errorf("%d items were read after %v, want %v", n, late, want)
			}
			items += n
		}
		send(itemsOf(bulkBytes), 0)
		for range 5 {
			send(itemsOf(keepPausingBytes), readPause)
		}
		f.lone()
		if late := f.lone(); late != 0 {
			t.Errorf("after the bulk an item was late by %v", late)
		}
		if got := f.log.count(); got != items+2 {
			t.Errorf("%d changes, want %d", got, items+2)
		}
	})
}

// A bulk ends without a word; the next item comes some time later.
func TestLoneItemLongAfterABulk(t *testing.T) {
	playPaced(t, func(f *fake) {
		f.write(transaction(itemsOf(bulkBytes)))
		<-time.After(time.Second)
		if late := f.lone(); late != 0 {
			t.Errorf("late by %v", late)
		}
	})
}

func TestBulkIsCutWithinAMessage(t *testing.T) {
	playPaced(t, func(f *fake) {
		f.write(transaction(itemsOf(bulkBytes)))
		for _, piece := range [][]byte{transaction(2000)[:123_457], transaction(2000)[123_457:]} {
			f.write(piece)
		}
		f.lone()
		if got, want := f.log.count(), itemsOf(bulkBytes)+2000+1; got != want {
			t.Errorf("%d changes, want %d", got, want)
		}
	})
}

// What ends a stream isn't held up for longer than a pause.
func TestEndDuringAPause(t *testing.T) {
	ends := map[string]struct {
		end  func(*fake)
		want func(error) bool
		most time.Duration
	}{
		"stop": {func(f *fake) { f.cancel() }, func(err error) bool { return errors.Is(err, context.Canceled) }, readPause},
		"server shuts down": {func(f *fake) {
			b, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: "57P01"}).Encode(nil)
			f.write(b)
		}, func(err error) bool { return pgerr.State(err) == "57P01" }, readPause},
		"connection lost": {func(f *fake) { f.conn.Close() }, func(err error) bool { return err != nil && !errors.Is(err, errSilent) }, readPause},
		"silence":         {func(*fake) {}, func(err error) bool { return errors.Is(err, errSilent) }, time.Minute},
	}
	for name, test := range ends {
		t.Run(name, func(t *testing.T) {
			playPaced(t, func(f *fake) {
				f.write(transaction(itemsOf(bulkBytes)))
				began := time.Now()
				test.end(f)
				if err := f.result(); !test.want(err) {
					t.Errorf("ended with %v", err)
				}
				if took := time.Since(began); took > test.most {
					t.Errorf("ended after %v, want %v at most", took, test.most)
				}
				if got, want := f.others(), []string{"CopyDone", "Terminate"}; name == "stop" && !slices.Equal(got, want) {
					t.Errorf("said %q, want %q", got, want)
				}
			})
		})
	}
}
