package admin

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// The lane has two items that are an hour old. Only the database knows what it is for.
func TestDeadlinesFollowTheLanesPurpose(t *testing.T) {
	const (
		metered     = `INSERT INTO weir.meters (meter, aggregate, mode, exporter) VALUES ('calls', 'sum', 'test', 'out');`
		bills       = `INSERT INTO weir.lane_controls (exporter, bills) VALUES ('out', true);`
		periodEnded = `INSERT INTO weir.edges (tenant_key, at) VALUES ('second', date_trunc('second', now()) - interval '30 minutes');`
		tried       = `UPDATE weir.deliveries SET attempts = 1, lease_token = 1, first_attempt_at = now() - interval '22:40' WHERE id = 2;`
	)
	settings, err := config.Load(config.Sources{Types: lanes.Types()})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		laneType, setUp string
		paused          bool
		code            string
		deadline        bool
	}{
		"late messages":             {laneType: "webhook", code: "delayed.behind"},
		"late windows to a webhook": {laneType: "webhook", setUp: metered, code: "delayed.behind", deadline: true},
		"paused messages":           {laneType: "webhook", setUp: periodEnded, paused: true, code: "paused.operator"},
		"paused within a period":    {laneType: "stripe", paused: true, code: "paused.deadline"},
		"paused before an invoice":  {laneType: "stripe", setUp: periodEnded, paused: true, code: "paused.deadline"},
		"paused where it bills":     {laneType: "webhook", setUp: bills, paused: true, code: "paused.deadline"},
		"late where it bills":       {laneType: "webhook", setUp: bills, code: "delayed.behind", deadline: true},
		"paused before a horizon":   {laneType: "webhook", setUp: tried, paused: true, code: "paused.deadline", deadline: true},
	} {
		t.Run(name, func(t *testing.T) {
			stored := pgtest.Migrated(t)
			stored.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, lanes)
VALUES ('r', '1', now(), '{"out": {"type": "`+c.laneType+`"}}');
INSERT INTO weir.edges (tenant_key, at)
SELECT tenant, date_trunc('second', now()) + days * interval '1 day'
  FROM unnest('{first,second}'::text[]) tenant, unnest('{-9,9}'::int[]) days;
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT tenant, 'r', 'out', 'test', '1', '{}' FROM unnest('{first,second}'::text[]) tenant;
ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
UPDATE weir.outbox SET inserted_at = now() - interval '1 hour';`+c.setUp)
			db := &Database{Pool: relaytest.Pool(t, stored), Settings: settings, Logger: slog.Default()}
			if c.paused {
				if _, err := control.BeginPause(t.Context(), db, "out", machine.Operator{Actor: "dana", Reason: "test"}); err != nil {
					t.Fatal(err)
				}
			}
			o, err := db.Overview(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			wanted := func(p problem.Case) bool { return p.Code == c.code && (p.By != nil) == c.deadline }
			if all := o.Problems(); !slices.ContainsFunc(all, wanted) {
				t.Errorf("want %s with a deadline: %v; got %+v", c.code, c.deadline, all)
			}
		})
	}
}

// A pause is called a danger to an invoice only if that invoice is near. It can always be ended from its problem.
func TestPauseIsJudgedByItsDeadline(t *testing.T) {
	const month = 30 * 24 * time.Hour
	for name, c := range map[string]struct {
		lasted, closesIn time.Duration
		code, fix        string
		severity         problem.Severity
	}{
		"brief, far from the invoice": {12 * time.Second, month, "paused.operator", "only if", problem.Warning},
		"brief, near the invoice":     {12 * time.Second, 20 * time.Minute, "paused.deadline", " 20m", problem.Warning},
		"long, far from the invoice":  {6 * time.Minute, month, "paused.deadline", "only if", problem.Page},
	} {
		needs := overviewOf(func(s *situation) {
			s.pause(c.lasted)
			s.lane.Closes = s.ago(-c.closesIn)
		}).Needs
		if len(needs) != 1 || needs[0].Code != c.code || needs[0].Severity != c.severity ||
			!strings.Contains(needs[0].Fix, c.fix) || len(needs[0].Decisions) != 1 {
			t.Errorf("%s: got %+v", name, needs)
		}
	}
}
