package handover

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// offering offers a job beside the test, and returns where its result will be.
func offering(d *Mailbox) <-chan error {
	result := make(chan error, 1)
	go func() { result <- d.Offer(Job{}) }()
	synctest.Wait()
	return result
}

func wantRefusal(t *testing.T, d *Mailbox, after time.Duration) {
	t.Helper()
	began := time.Now()
	if err := d.Offer(Job{}); !errors.Is(err, ErrNotRun) || time.Since(began) != after {
		t.Errorf("got %v after %v, want ErrNotRun after %v", err, time.Since(began), after)
	}
}

// A lane that is paused, stands by or has a backlog delays only one move.
func TestAJobThatIsNotTakenClosesTheMailbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantRefusal(t, nil, 0)
		d := NewMailbox()
		wantRefusal(t, d, 0)
		d.Take()
		wantRefusal(t, d, patience)
		wantRefusal(t, d, 0)
		if d.Take() != nil {
			t.Error("the lane got a job that its caller runs itself")
		}
		d.Close()
		wantRefusal(t, d, 0)
	})
}

func TestATakenJobIsNeverWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewMailbox()
		d.Take()
		result := offering(d)
		wantRefusal(t, d, 0) // that of another mover
		<-d.Offered
		job := d.Take()
		select {
		case err := <-result:
			t.Fatalf("Offer returned %v while the job ran", err)
		case <-time.After(time.Hour):
		}
		lost := errors.New("the connection is lost")
		job.End(lost)
		if err := <-result; !errors.Is(err, lost) {
			t.Errorf("got %v, want the job's error", err)
		}
	})
}
