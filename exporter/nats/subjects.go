package nats

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// These errors mean that a subject that an item has selected can't be used, and that nothing was stored.
var (
	errNotTaken  = errors.New("the stream doesn't take the subject")
	errForbidden = errors.New("weir isn't allowed to publish to the subject")
)

// publishSelected publishes a message whose subject its item has selected.
//
// The server doesn't say that no stream has a subject: it responds the same while the stream is down, and not at all if a
// client has subscribed. So the stream's configuration decides, by a new reading.
func (e *Exporter) publishSelected(ctx context.Context, c *connection, m *nats.Msg) response {
	if e.lacks(c, m.Subject) {
		var err error
		if c, err = e.reread(ctx); err != nil {
			return response{err: err}
		} else if e.lacks(c, m.Subject) {
			return response{err: errNotTaken}
		}
	}
	waiting, done := e.denials.await(ctx, c.Conn, m.Subject)
	r := e.send(waiting, c, m)
	done(errors.Is(r.err, context.Canceled) || errors.Is(r.err, context.DeadlineExceeded))
	switch {
	case r.err == nil:
	case errors.Is(context.Cause(waiting), errForbidden):
		r.err = errForbidden
	case errors.Is(r.err, jetstream.ErrNoStreamResponse) || api(10060)(&r):
		if c, err := e.reread(ctx); err == nil && e.lacks(c, m.Subject) {
			r.err = errNotTaken
		}
	}
	return r
}

// lacks reports whether the stream lacked an item's subject when its configuration was read. If only tenants select subjects
// and it takes that of none, the trouble is the lane's.
func (e *Exporter) lacks(c *connection, subject string) bool {
	filters := c.stream.Config.Subjects
	return !covered(subject, filters) && (e.settings.route().Varies() ||
		slices.ContainsFunc(filters, func(filter string) bool { return matches(filter, e.settings.subjects()[0], true) }))
}

// denials finds the messages that the server has forbidden. It doesn't respond to those, but sends an error for each that
// names only the subject. Permissions may change between two messages, so they count as forbidden only when there are as many
// errors as messages without a response.
type denials struct {
	mu   sync.Mutex
	open map[target]*unanswered
}

type target struct {
	conn    *nats.Conn
	subject string
}

// unanswered are the messages for one target that wait for a response.
type unanswered struct {
	waiting map[context.Context]context.CancelCauseFunc
	errors  int
}

// await returns a context for one message, which ends with the cause errForbidden if that is. Call done afterwards, with whether
// it has given up waiting.
func (d *denials) await(ctx context.Context, conn *nats.Conn, subject string) (_ context.Context, done func(gaveUp bool)) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := target{conn, subject}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open == nil {
		d.open = map[target]*unanswered{}
	}
	if d.open[t] == nil {
		d.open[t] = &unanswered{waiting: map[context.Context]context.CancelCauseFunc{}}
	}
	u := d.open[t]
	u.waiting[ctx] = cancel
	return ctx, func(gaveUp bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		cancel(nil)
		if d.open[t] != u {
			return
		}
		if delete(u.waiting, ctx); gaveUp {
			u.errors = max(u.errors-1, 0) // one may have been its own
		}
		d.conclude(t)
	}
}

// forbiddenSubject matches the server's error, which has no code. Subjects that begin with $ aren't those of items.
var forbiddenSubject = regexp.MustCompile(`(?i)Permissions Violation for Publish to ("[^$].*")`)

// note counts an error, and reports whether it is about an item's subject.
func (d *denials) note(conn *nats.Conn, violation error) bool {
	quoted := forbiddenSubject.FindStringSubmatch(violation.Error())
	if quoted == nil {
		return false
	}
	subject, err := strconv.Unquote(quoted[1])
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := (target{conn, subject}); d.open[t] != nil {
		d.open[t].errors++
		d.conclude(t)
	}
	return err == nil
}

// conclude ends the wait of a target's messages if all are forbidden.
func (d *denials) conclude(t target) {
	if u := d.open[t]; u.errors >= len(u.waiting) {
		for _, cancel := range u.waiting {
			cancel(errForbidden)
		}
		delete(d.open, t)
	}
}
