package admin

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Status is what weir status prints: an overview of items, slot and relays.
type Status struct {
	// Title, Subtitle, Unverified, Needs and Usage are those of the Overview.
	Title      string         `json:"title"`
	Subtitle   string         `json:"subtitle"`
	Unverified []Gap          `json:"unverified"`
	Needs      []problem.Case `json:"needs"`
	Usage      unbilled.Usage `json:"unbilled_usage"`

	Counted   string                             `json:"counted"` // checkpoint: from the last one; now: from the table
	CountedAt time.Time                          `json:"counted_at"`
	Stale     bool                               `json:"stale"`                    // the checkpoint is old: no relay is streaming, or it lags
	Lag       float64                            `json:"lag_seconds"`              // of the relay that streams; 0 up to a second
	States    map[string]map[machine.State]int64 `json:"states"`                   // by exporter
	Oldest    map[string]float64                 `json:"oldest_open"`              // seconds, by exporter; without those for which nothing waits
	Attention int64                              `json:"attention"`                // items that wait for a person
	Halted    map[string]int64                   `json:"halted_by,omitempty"`      // the item behind which a lane stands still, by exporter
	Unserved  []string                           `json:"unserved_lanes,omitempty"` // they have open items, and neither these settings nor a relay has them
	Reconcile map[string]reconcile.Unresolved    `json:"reconcile"`                // by exporter; without those that have nothing unresolved
	Slot      *Slot                              `json:"slot"`
	Relays    []home.Relay                       `json:"relays"` // those that are alive
	Meters    []count.Difference                 `json:"meter_differences"`
	Relay     *RelayReport                       `json:"relay"` // nil if no relay responds on http.listen
	Now       time.Time                          `json:"-"`     // by the database's clock

	// OldestUnknown reports that not all of what waits could be read, so Oldest may lack lanes, or be too low.
	OldestUnknown bool `json:"oldest_open_unknown,omitempty"`

	// Provider names the billing provider of a lane.
	Provider func(lane string) string `json:"-"`

	// OnlyMessages reports that nothing is billed.
	OnlyMessages bool `json:"only_messages,omitempty"`

	// OnlyWaits is that of the Overview.
	OnlyWaits bool `json:"-"`

	queue      *Waiting // nil if it isn't known
	allStandBy bool     // something other than a relay has the slot
}

// Status returns an overview. It takes the number of items from the last checkpoint, or with recount, from the table.
func (db *Database) Status(ctx context.Context, recount bool) (s *Status, err error) {
	defer func() { err = fetch.Wrap("status", err) }()
	s = &Status{Counted: "checkpoint", Oldest: map[string]float64{}, Provider: db.Settings.Provider}
	if s.Now, err = server.Now(ctx, db); err != nil {
		return nil, err
	}
	if s.Attention, err = inspect.CountAttention(ctx, db); err != nil {
		return nil, err
	}
	view, found, err := checkpoint.Load(ctx, db, db.Settings.Replication.Slot)
	if err != nil {
		return nil, err
	}
	s.CountedAt = view.WrittenAt
	if recount || !found {
		s.Counted, s.CountedAt, view.Counts = "now", s.Now, machine.Counts{}
		err = pgx.BeginTxFunc(ctx, db, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error { return checkpoint.Count(ctx, tx, view.Counts) })
		if err != nil {
			return nil, err
		}
	}
	s.States = view.Counts.Nested()
	store := machine.NewStore(db, machine.DefaultPolicy()).From(monitor.ReadOpenFrom(ctx, db))
	waits, err := store.Oldest(ctx, slices.Collect(maps.Keys(view.Counts)))
	if err != nil {
		return nil, err
	}
	for exporter, age := range waits {
		s.Oldest[exporter] = age.Seconds()
	}
	// A role need not have the rights to these two.
	if s.Reconcile, err = reconcile.CountUnresolved(ctx, db); pgerr.Missing(err) {
		s.Reconcile = map[string]reconcile.Unresolved{}
	} else if err != nil {
		return nil, err
	}
	if s.Relays, err = home.Relays(ctx, db); err != nil && !pgerr.Missing(err) {
		return nil, err
	}
	if s.Meters, err = count.Differences(ctx, db, count.Plans(s.Relays)); err != nil && !pgerr.Missing(err) {
		return nil, err
	}
	if s.Slot, err = db.Slot(ctx); err != nil {
		return nil, err
	}
	if err := db.health(ctx, s); err != nil {
		return nil, err
	}
	s.Stale = s.Counted == "checkpoint" && (!s.Slot.Active || s.Lag > 0 || s.allStandBy)
	s.Relay = AskRelay(ctx, db.Settings)
	return s, nil
}

// Shown returns a lane's States with the Settled items apart.
func (s *Status) Shown(lane string) map[machine.State]int64 {
	return s.queue.Shown(lane, s.States[lane])
}

// health adds what the Overview knows to be wrong.
func (db *Database) health(ctx context.Context, s *Status) error {
	o, err := db.overview(ctx, inspectIfQuick)
	if pgerr.Missing(err) {
		s.Title = "This database role isn't allowed to read whether anything flows. " + Unread
		s.Subtitle = "Nothing is verified."
		s.Unverified = []Gap{}
		s.OldestUnknown = true
		s.Needs = []problem.Case{problem.Unchecked("Relays and lanes", err)}
		return nil
	} else if err != nil {
		return err
	}
	s.Title, s.Unverified, s.Needs, s.Halted = o.Title, o.Unverified, o.Problems(), map[string]int64{}
	s.Subtitle = o.Subtitle
	s.Usage = o.Usage
	s.queue = o.Queue
	s.OldestUnknown = o.LagUnknown
	s.OnlyMessages = o.OnlyMessages()
	s.OnlyWaits = o.OnlyWaits()
	s.Lag = o.Lag().Seconds()
	s.allStandBy = o.Flow != nil && o.AllStandBy()
	for _, l := range o.Lanes {
		if seconds, waits := l.SecondsBeforeItems(); waits {
			s.Oldest[l.Lane] = max(s.Oldest[l.Lane], seconds)
			if s.States[l.Lane] == nil {
				s.States[l.Lane] = map[machine.State]int64{}
			}
		}
		if l.HaltedBy != 0 {
			s.Halted[l.Lane] = l.HaltedBy
		}
		if l.Since != nil && l.Unknown() {
			s.Unserved = append(s.Unserved, l.Lane)
		}
	}
	return nil
}

// RelayReport holds the parts of a running relay's /status that a person needs.
type RelayReport struct {
	Owner  string           `json:"owner"`
	Home   relay.HomeStatus `json:"home"`
	Stream struct {
		Mode       string  `json:"mode"`
		Reason     string  `json:"reason"`
		LagBytes   uint64  `json:"lag_bytes"`
		LagSeconds float64 `json:"lag_seconds"`
	} `json:"stream"`
	Lanes    []relay.LaneStatus `json:"lanes"`
	Unserved []string           `json:"unserved_lanes"`
	Troubles []relay.Trouble    `json:"troubles"`
}

// AskRelay returns what the relay on http.listen says about the database of the settings, or nil if none responds that serves it.
func AskRelay(ctx context.Context, c *config.Config) *RelayReport {
	if c.HTTP.Listen == "" {
		return nil
	}
	address := "http://" + c.HTTP.Listen + "/status"
	if c.Label() != "" {
		address += "?database=" + c.Label()
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	var report RelayReport
	if response.StatusCode != http.StatusOK || json.NewDecoder(response.Body).Decode(&report) != nil {
		return nil
	}
	return &report
}
