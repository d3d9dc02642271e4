package replication

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// Postgres treats any stream as a synchronous standby if synchronous_standby_names matches its
// application_name, and its latest status update has a flushed position. weir must never count as
// one, and three rules ensure that:
//
//   - weir doesn't stream while the setting matches. This file enforces that.
//   - The setting may change at any time, so weir withdraws each flushed position right after
//     reporting it: see wire.sendStatus. So no commit waits for weir, even if the relay is frozen.
//   - The position store commits synchronously, so the real standbys already have every position
//     that weir confirms. A confirmation therefore never lets a commit return that should still
//     wait for them.

// standbyToken matches the names and the opening parenthesis of synchronous_standby_names.
var standbyToken = regexp.MustCompile(`"(?:[^"]|"")*"|\(|[^\s,()"]+`)

// namesStandby reports whether a value of synchronous_standby_names matches an application_name.
func namesStandby(setting, application string) bool {
	tokens := standbyToken.FindAllString(setting, -1)
	names := tokens[slices.Index(tokens, "(")+1:] // FIRST or ANY, and a number, may come before
	return slices.ContainsFunc(names, func(name string) bool {
		if strings.HasPrefix(name, `"`) {
			name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
		}
		return name == "*" || strings.EqualFold(name, application)
	})
}

// standbyError reports that the server would take the stream for a synchronous standby.
type standbyError struct {
	Setting     string // synchronous_standby_names
	Application string // the stream's application_name
}

func (e *standbyError) Error() string {
	return fmt.Sprintf("synchronous_standby_names is '%s', so the server would mistake weir's replication connection (%s) "+
		"for a synchronous standby", e.Setting, e.Application)
}

// Fix returns what to do.
func (e *standbyError) Fix() string {
	if namesStandby(e.Setting, "") {
		return "to let weir read the WAL, list your standbys by name in place of *"
	}
	return "to let weir read the WAL, take that name off the list, or give the replication URL another application_name"
}

// checkStandbyNames returns a *standbyError if the server's setting matches application.
func checkStandbyNames(ctx context.Context, db DB, application string) error {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	var setting string
	err := db.QueryRow(ctx, `SELECT current_setting('synchronous_standby_names')`).Scan(&setting)
	if err != nil {
		return fmt.Errorf("read synchronous_standby_names: %w", err)
	}
	if namesStandby(setting, application) {
		return &standbyError{Setting: setting, Application: application}
	}
	return nil
}

// application returns the connection's application_name as the server reports it, since the server
// truncates long names.
func (c *connection) application() string {
	return c.pg.PgConn().ParameterStatus("application_name")
}

// refuseSynchronous returns a *standbyError if synchronous_standby_names matches the stream. It
// then also drops the slot, since the server would keep WAL for it that nobody reads.
func (s *Stream) refuseSynchronous(ctx context.Context, c *connection, slot SlotInfo) error {
	application := c.application()
	s.application.Store(&application)
	err := checkStandbyNames(ctx, c.pg, application)
	if _, named := errors.AsType[*standbyError](err); !named {
		return err
	}
	if slot.Exists {
		if err := c.drop(ctx, s.config.Slot); err != nil {
			return err
		}
	}
	s.state.sawSlot(SlotInfo{})
	return err
}

// waitWhileSynchronous enters the mode Polling, and waits until it is time for another session:
// when the setting changes, the connection breaks, or a slot exists that has to be dropped.
func (s *Stream) waitWhileSynchronous(ctx context.Context, why *standbyError) {
	reason := why.Error() + "; " + why.Fix()
	if s.pollsFor != reason {
		s.log.Warn("replication: polling instead of streaming", "reason", why.Error(), "hint", why.Fix())
	}
	s.pollsFor = reason
	s.state.enter(Polling, reason)
	if wait.For(ctx, s.config.BackoffMin) != nil {
		return
	}
	conn, err := connect.DirectAsLogin(ctx, s.config.URL, nil, nil)
	if err != nil {
		return // the next session reports it
	}
	defer hangUp(conn)
	for {
		slot, err := Inspect(ctx, conn, s.config.Slot)
		if err != nil || slot.Exists {
			return
		}
		still, named := errors.AsType[*standbyError](checkStandbyNames(ctx, conn, why.Application))
		if !named || *still != *why {
			return
		}
		if wait.For(ctx, machine.Jitter(min(s.config.StatusInterval, 5*time.Second))) != nil {
			return
		}
	}
}
