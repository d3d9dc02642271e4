package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Create creates the slot for weir slot create, and counts the table, so that the first Run streams at once. It waits
// for every running transaction. If the slot exists already, Create leaves it alone and returns an error.
func Create(ctx context.Context, config Config, positions PositionStore) (LSN, error) {
	var at LSN
	err := manage(ctx, config, func(c *connection, source Source, slot SlotInfo) error {
		if slot.Exists {
			return fmt.Errorf("slot %s exists already: leave it, since the relay repairs it by itself, or drop it first", source.Slot)
		}
		if err := checkPublication(ctx, c.pg, c.config.Publication); err != nil {
			return err
		}
		var err error
		at, err = c.create(ctx, positions, source)
		return err
	})
	return at, err
}

// Drop removes the slot of config, so that the server no longer keeps WAL for it. Nothing is lost: the next Run creates
// a new one and counts the table again. Drop returns nil if there is no such slot.
func Drop(ctx context.Context, config Config) error {
	return manage(ctx, config, func(c *connection, source Source, slot SlotInfo) error {
		if err := checkOwnership(source.Slot, slot, c.pg.Config().Database); err != nil {
			return err
		}
		return c.drop(ctx, source.Slot)
	})
}

// releaseWait bounds the wait for the slot's lock. The server needs a moment to release it after its holder has
// disconnected.
const releaseWait = 3 * time.Second

// manage runs do under the lock of the slot.
func manage(ctx context.Context, config Config, do func(*connection, Source, SlotInfo) error) (err error) {
	defer func() { err = classify(err) }()
	config = config.withDefaults()
	config.MaxRetainedWAL = 0 // only a stream enforces it
	if err := config.check(); err != nil {
		return err
	}
	c, err := open(ctx, config)
	if err != nil {
		return err
	}
	defer c.close()
	source, err := c.identify(ctx)
	if err != nil {
		return err
	}
	if err := c.checkServer(ctx); err != nil {
		return err
	}
	var mine bool
	began := time.Now()
	err = wait.Until(ctx, 20*time.Millisecond, func() (_ bool, err error) {
		mine, err = c.lock(ctx)
		return mine || time.Since(began) > releaseWait, err
	})
	if err != nil {
		return err
	}
	if !mine {
		return fmt.Errorf("slot %s: %w: stop the relay first", source.Slot, errActive)
	}
	slot, err := Inspect(ctx, c.pg, config.Slot)
	if err != nil {
		return err
	}
	if slot.Active {
		return fmt.Errorf("slot %s: %w by pid %d: end that process first", source.Slot, errActive, slot.ActivePID)
	}
	return do(c, source, slot)
}

// Probe connects as Run does. It returns the Source, the user and the database that the URL leads to.
func Probe(ctx context.Context, config Config) (source Source, user, database string, err error) {
	config = config.withDefaults()
	c, err := open(ctx, config)
	if err != nil {
		return Source{}, "", "", classify(err)
	}
	defer c.close()
	if source, err = c.identify(ctx); err != nil {
		return Source{}, "", "", classify(err)
	}
	standby, err := connect.DirectAsLogin(ctx, config.URL, nil, nil) // a role's connection limit only counts ordinary ones
	if err != nil {
		return Source{}, "", "", classify(config.unreachable(fmt.Errorf("the ordinary connection of a standby: %w", err)))
	}
	hangUp(standby)
	return source, c.pg.Config().User, c.pg.Config().Database, nil
}

// Rehearsal is the result of Rehearse.
type Rehearsal struct {
	Source   Source
	Database string
	// Full reports that the server has no room for another slot or stream: a relay may have taken the last one.
	Full bool
	// Waited reports that the slot wasn't created in time: the server still waits for running transactions.
	Waited bool
	// Standby is set if nothing was tried, because synchronous_standby_names matches the stream, and so a relay would
	// poll. Its method Fix says what to do.
	Standby *standbyError
}

// rehearsalWait bounds the wait for running transactions.
const rehearsalWait = 5 * time.Second

// Rehearse tries everything that Run needs, without disturbing a relay that may be running: it connects, creates a
// temporary slot, and streams from it until the server's first message. The slot ends with the connection.
func Rehearse(ctx context.Context, config Config) (r Rehearsal, err error) {
	config = config.withDefaults()
	config.MaxRetainedWAL = 0 // only a stream enforces it
	if err := config.check(); err != nil {
		return r, err
	}
	c, err := open(ctx, config)
	if err != nil {
		return r, classify(err)
	}
	defer c.close()
	if r.Source, err = c.identify(ctx); err != nil {
		return r, classify(err)
	}
	r.Database = c.pg.Config().Database
	if err := c.checkServer(ctx); err != nil {
		return r, classify(err)
	}
	if err := checkPublication(ctx, c.pg, config.Publication); err != nil {
		return r, classify(err)
	}
	if err := checkStandbyNames(ctx, c.pg, c.application()); err != nil {
		if errors.As(err, &r.Standby) {
			return r, nil
		}
		return r, classify(err)
	}
	name := fmt.Sprintf("%.40s_try_%d", config.Slot, c.pid)
	making, cancel := context.WithTimeout(ctx, rehearsalWait)
	defer cancel()
	_, err = pglogrepl.ParseCreateReplicationSlot(c.pg.PgConn().Exec(making, "CREATE_REPLICATION_SLOT "+name+" TEMPORARY LOGICAL pgoutput (SNAPSHOT 'nothing')"))
	switch {
	case pgerr.State(err) == limitExceeded:
		r.Full = true
		return r, nil
	case err != nil && making.Err() != nil && ctx.Err() == nil:
		r.Waited = true
		return r, nil
	case err != nil:
		return r, classify(c.noSlot(fmt.Errorf("create a temporary slot: %w", err)))
	}
	return r, classify(c.listen(ctx, name))
}

// listen streams from the slot until the server's first message.
func (c *connection) listen(ctx context.Context, slot string) error {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	w, err := c.hijack(ctx)
	if err != nil {
		return err
	}
	defer w.close()
	defer w.interruptOn(ctx)()
	if err = w.start(ctx, slot, c.config.Publication, 0); err == nil {
		err = w.sendStatus(time.Now(), 1, true)
	}
	for err == nil {
		var message pgproto3.BackendMessage
		switch message, err = w.receive(ctx, time.Time{}); m := message.(type) {
		case *pgproto3.CopyData:
			return nil
		case *pgproto3.ErrorResponse:
			err = errors.New(m.Message)
		}
	}
	return fmt.Errorf("stream from a temporary slot: %w", err)
}
