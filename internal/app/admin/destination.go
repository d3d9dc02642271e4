package admin

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// MoveAction is the action of a LaneMove in the audit log.
const MoveAction = "move"

// LaneMove is a change of the destination to which a lane sends its live items.
type LaneMove struct {
	Lane string   `json:"lane"`
	From []string `json:"from"` // where it has sent them; empty if it has sent none
	To   string   `json:"to"`   // where this configuration sends them
	// Token confirms the move. It is "" if there is nothing to confirm.
	Token string `json:"token"`
	Moved bool   `json:"moved"`
}

// MoveLane compares the lane's destination with that of this configuration. With the token that an earlier call has
// returned, it moves the lane there.
func (db *Database) MoveLane(ctx context.Context, name, token string, by machine.Operator) (*LaneMove, error) {
	here, err := db.describe(ctx, name)
	if err != nil {
		return nil, err
	}
	known, err := home.ReadDestinations(ctx, db)
	if err != nil {
		return nil, err
	}
	m := &LaneMove{Lane: name, From: []string{}, To: here.Where()}
	for _, l := range known[name] {
		m.From = append(m.From, l.Where())
	}
	if known.Forbids(name, here) != "" || len(known.Beyond(name, here)) > 0 {
		m.Token = tokens.Of(db.here("move"), name, m.From, m.To)
	}
	if yes, err := tokens.Confirms(token, m.Token); !yes {
		return m, err
	}
	_, err = db.record(ctx, machine.Act{Action: MoveAction, Selection: "lane " + name + " to " + m.To}, by, func(tx pgx.Tx, _ *machine.Act) error {
		return home.Move(ctx, tx, name, here)
	})
	m.Token, m.Moved = "", err == nil
	return m, err
}

// describe returns a lane of this configuration as a relay would report it.
func (db *Database) describe(ctx context.Context, name string) (_ home.Lane, err error) {
	settings := db.Settings.Lanes[name]
	if settings == nil {
		return home.Lane{}, inputf("this configuration has no lane %q: weir config show lists the lanes", name)
	}
	e, err := lanes.New(db.Settings, name, db.Logger)
	if err != nil {
		return home.Lane{}, err
	}
	if asked, ok := e.(exporter.Checked); ok { // some facts, such as the key's account, only the provider knows
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		asked.Check(ctx)
	}
	return relay.Describe(settings.Type, e), exporter.Close(e)
}
