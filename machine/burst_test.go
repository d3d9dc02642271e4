package machine

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/lab/burst"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An ordered lane doesn't stall at a burst, although Postgres has analyzed the tables while nothing was open.
func TestOrderedLaneAfterABurst(t *testing.T) {
	burst.Check(t, SessionParameters(), []burst.Moment{burst.Emptied}, claimProbes(t.Context(), PerKey))
}

// No statement of a relay reads more after a burst because of what the tables held when they were analyzed.
func TestReadsDontDependOnStatistics(t *testing.T) {
	pgtest.LongCore(t)
	ctx := t.Context()
	probes := slices.Concat(settleProbes(ctx), triggerProbes(ctx), periodicProbes(ctx))
	for _, order := range Orders {
		probes = append(probes, claimProbes(ctx, order)...)
		probes = append(probes, bookmarkProbes(ctx, order)...)
	}
	burst.Check(t, SessionParameters(), burst.AllMoments, probes)
}

// wholeBacklog is for statements that read each open item once.
const wholeBacklog = 12_000

// probe returns a probe of a store's methods. most is burst.Probe.Most.
func probe(name string, most int, run func(*Store) error) burst.Probe {
	return burst.Probe{Name: name, Most: most, Run: func(_ context.Context, tx pgx.Tx) error {
		return run(NewStore(tx, DefaultPolicy()))
	}}
}

func errorOf[T any](_ T, err error) error { return err }

// some returns an error unless a statement has found something. A probe that finds nothing may have read nothing.
func some[T any](found []T, err error) error {
	if err == nil && len(found) == 0 {
		return errors.New("found nothing")
	}
	return err
}

func claimProbes(ctx context.Context, order Order) []burst.Probe {
	c := Claimer{Exporter: burst.Lane, Owner: "w1", Order: order, Runs: Runs{Length: 2, Items: 10}}
	withOthers := c
	withOthers.Others = []Scope{{Mode: "live"}}
	afterLoss := Home{Gaps: "{[2026-01-01,2026-01-02)}", Lost: "{[2026-01-01,2026-01-02)}"}
	ids := slices.Concat(burst.Pending.IDs(4), burst.Leased.IDs(2), burst.Alone.IDs(1))
	settled := []Item{{Source: burst.Source(1), OrderKey: "k1"}, {Source: "alone", OrderKey: "alone"}, {Source: "none", OrderKey: "none"}}
	ignore := func(*Item) {}
	var mostForNextDue, mostForLastPage int
	if order != StopTheLine {
		mostForNextDue = wholeBacklog
	}
	if order.hasLines() {
		mostForLastPage = wholeBacklog // to find the items that are in no line
	}

	probes := []burst.Probe{
		probe("claim", 0, func(s *Store) error { return some(s.Claim(ctx, c, ids)) }),
		probe("claim after a loss", 0, func(s *Store) error { return some(s.At(afterLoss).Claim(ctx, c, ids)) }),
		probe("claim beside others", 0, func(s *Store) error { return some(s.Claim(ctx, withOthers, ids)) }),
		probe("sweep", 0, func(s *Store) error { return some(s.Sweep(ctx, c, 0, 5)) }),
		probe("sweep after a loss", 0, func(s *Store) error { return some(s.At(afterLoss).Sweep(ctx, c, 0, 5)) }),
		probe("sweep beside others", 0, func(s *Store) error { return some(s.Sweep(ctx, withOthers, 0, 5)) }),
		probe("later page of a sweep", 0, func(s *Store) error { return errorOf(s.Sweep(ctx, c, burst.Leased.First, 5)) }),
		probe("last page of a sweep", mostForLastPage, func(s *Store) error {
			const ofLastLine = 4499 // has the last source and the last key
			return s.DueAfter(ctx, c, ofLastLine, 30, ignore)
		}),
		probe("due", 0, func(s *Store) error { return s.Due(ctx, c, ids, ignore) }),
		probe("lookup", 0, func(s *Store) error { return some(s.Lookup(ctx, c, ids)) }),
		probe("next due", mostForNextDue, func(s *Store) error { return some(s.NextDue(ctx, c, time.Hour, 5)) }),
		probe("successors", 0, func(s *Store) error { return errorOf(s.Successors(ctx, c, settled)) }),
	}
	for i := range probes {
		probes[i].Name += " " + string(order)
	}
	return probes
}

// bookmarkProbes are the statements of a lane whose bookmark is at the first items of the burst.
func bookmarkProbes(ctx context.Context, order Order) []burst.Probe {
	c := Claimer{Exporter: burst.Lane, Owner: "w1", Order: order}
	ids := slices.Concat(burst.Pending.IDs(4), burst.Leased.IDs(2), burst.Alone.IDs(1))
	among := c
	among.Heads = slices.Sorted(slices.Values(ids))
	heads := []openItem{{id: 1, inLine: order != BestEffort, source: "none", orderKey: "none"}}
	marked := func(name string, most int, run func(*Store) error) burst.Probe {
		return probe(name+" from a bookmark "+string(order), most, func(s *Store) error {
			epoch, err := fetch.Value[string](ctx, s.db, "read the epoch", `SELECT weir.item_epoch()`)
			if err != nil {
				return err
			}
			s.keeper(burst.Lane).current.Store(&bookmark{order: order, epoch: epoch, floor: 2, heads: heads})
			return run(s)
		})
	}
	return []burst.Probe{
		marked("claim", 0, func(s *Store) error { return some(s.Claim(ctx, c, ids)) }),
		marked("lookup", 0, func(s *Store) error { return some(s.Lookup(ctx, c, ids)) }),
		marked("successors", 0, func(s *Store) error {
			return errorOf(s.Successors(ctx, c, []Item{{Source: "none", OrderKey: "none"}}))
		}),
		marked("sweep", 0, func(s *Store) error { return some(s.Sweep(ctx, c, 0, 5)) }),
		marked("sweep among heads", 0, func(s *Store) error { return some(s.Sweep(ctx, among, 0, 50)) }),
		marked("next due", wholeBacklog, func(s *Store) error { return some(s.NextDue(ctx, c, time.Hour, 5)) }),
		marked("next due among heads", 0, func(s *Store) error { return some(s.NextDue(ctx, among, time.Hour, 5)) }),
		marked("heads", 2*bookmarkPage, func(s *Store) error {
			_, _, _, err := s.Heads(ctx, c)
			return err
		}),
		marked("check", 0, func(s *Store) error { return errorOf(s.CheckBookmark(ctx, c)) }),
		marked("survey", 0, func(s *Store) error { return errorOf(s.Survey(ctx, []string{burst.Lane, "idle"})) }),
	}
}

func settleProbes(ctx context.Context) []burst.Probe {
	cause := Cause{Code: "code"}
	var claims, accepted []Ref
	var acceptances []Acceptance
	var postponements []Postponement
	var failures []Failure
	var holds []Hold
	var attempts []Attempt
	for _, id := range burst.Leased.IDs(5) {
		claim := Ref{ID: id, Token: 1}
		claims = append(claims, claim)
		acceptances = append(acceptances, Acceptance{Ref: claim})
		postponements = append(postponements, Postponement{Ref: claim, Cause: cause})
		failures = append(failures, Failure{Ref: claim, Cause: cause})
		holds = append(holds, Hold{Ref: claim, Cause: cause})
		attempts = append(attempts, Attempt{ItemID: id, Token: 1, ClaimedAt: time.Now(), Outcome: "retry"})
	}
	for _, id := range burst.Accepted.IDs(5) {
		accepted = append(accepted, Ref{ID: id, Token: 1})
	}
	identity := identityInBurst(burst.Accepted.Last)
	refusals := []Refusal{{Identity: identity, Cause: cause}}
	uncertain := Ref{ID: burst.Uncertain.First, Token: 1}
	finding := Finding{IDs: burst.Pending.IDs(5), At: time.Now().Add(time.Hour), Exposed: time.Now(), Cause: cause}
	afterLoss := Home{Lost: "{[2026-01-01,2026-01-02)}"}

	return []burst.Probe{
		probe("accept", 0, func(s *Store) error { return some(s.Accept(ctx, acceptances)) }),
		probe("accept after a loss", 0, func(s *Store) error { return some(s.At(afterLoss).Accept(ctx, acceptances)) }),
		probe("retry", 0, func(s *Store) error { return some(s.Retry(ctx, postponements)) }),
		probe("doubt", 0, func(s *Store) error { return some(s.Doubt(ctx, failures)) }),
		probe("reject", 0, func(s *Store) error { return some(s.Reject(ctx, failures)) }),
		probe("quarantine", 0, func(s *Store) error { return some(s.Quarantine(ctx, holds)) }),
		probe("renew", 0, func(s *Store) error { return s.Renew(ctx, claims, time.Minute) }),
		probe("end leases", wholeBacklog, func(s *Store) error {
			return errorOf(s.EndLeases(ctx, Leases{Exporter: burst.Lane, Owner: "gone"}, 0))
		}),
		probe("note", 0, func(s *Store) error { return s.Note(ctx, burst.Lane, attempts) }),
		probe("overtaken", 0, func(s *Store) error { return errorOf(s.Overtaken(ctx, claims)) }),
		probe("standing", 0, func(s *Store) error { return errorOf(s.Standing(ctx, claims)) }),
		probe("feature rules", 0, func(s *Store) error {
			return s.loadFeatureRules(ctx, []Item{{ID: burst.Leased.First, Payload: []byte(`{"feature": "f"}`)}})
		}),
		probe("confirm", 0, func(s *Store) error { return some(s.ConfirmEach(ctx, append(accepted, claims[0]))) }),
		probe("report", 0, func(s *Store) error { return some(ReportApart(ctx, s.db, toStripe, refusals)) }),
		probe("original", 0, func(s *Store) error { return errorOf(s.Original(ctx, Identifier(identity))) }),
		probe("recover", 0, func(s *Store) error { return s.Recover(ctx, uncertain, RecoverAccept, operator) }),
		probe("clear", 0, func(s *Store) error { return some(s.Clear(ctx, finding)) }),
		probe("distrust", 0, func(s *Store) error { return some(s.Distrust(ctx, finding)) }),
		probe("still old", 0, func(s *Store) error { return some(s.StillOld(ctx, finding)) }),
		probe("backdate", 0, func(s *Store) error { return Backdate(ctx, s.db, burst.Alone.IDs(1), []time.Time{time.Now()}) }),
	}
}

func identityInBurst(id int64) [sha256.Size]byte {
	parts := []string{"tenant", "usage", fmt.Sprint("item-", id), burst.Lane, "", "test", "1"}
	return sha256.Sum256([]byte(strings.Join(parts, "\x1f")))
}

// triggerProbes reach the statements that triggers run only for unusual items.
func triggerProbes(ctx context.Context) []burst.Probe {
	const reportSQL = `
INSERT INTO weir.suspects (exporter, event_id, code, detail, identity, events) VALUES ($1, 'event', 'code', 'code', $2, 1)`
	const holdSQL = `INSERT INTO weir.holds (tenant_key, exporter, actor, reason) VALUES ('held', '', 'operator', 'test')`
	const enqueueSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 'held', 'item-' || i, 'test', '1', '{"value": 1}' FROM generate_series(1, 5) i`
	reported := Ref{ID: burst.Leased.First, Token: 1}
	identity := identityInBurst(reported.ID)

	return []burst.Probe{
		probe("accept an item that was reported before", 0, func(s *Store) error {
			if _, err := s.db.Exec(ctx, reportSQL, burst.Lane, identity[:]); err != nil {
				return err
			}
			return some(s.Accept(ctx, []Acceptance{{Ref: reported}}))
		}),
		probe("enqueue for a tenant that is held", 0, func(s *Store) error {
			if _, err := s.db.Exec(ctx, holdSQL); err != nil {
				return err
			}
			return errorOf(s.db.Exec(ctx, enqueueSQL))
		}),
	}
}

func periodicProbes(ctx context.Context) []burst.Probe {
	lanes := []string{burst.Lane, "idle"}
	retention := purge.Retention{Accepted: true}
	return []burst.Probe{
		probe("survey", 0, func(s *Store) error { return errorOf(s.Survey(ctx, lanes)) }),
		probe("oldest", 0, func(s *Store) error { return errorOf(s.Oldest(ctx, lanes)) }),
		probe("overdue", 2*maxOverdueScan, func(s *Store) error { return errorOf(s.Overdue(ctx, burst.Lane, time.Minute)) }),
		probe("halts", 0, func(s *Store) error { return errorOf(s.Halts(ctx, burst.Lane)) }),
		probe("unserved", 2000, func(s *Store) error { return some(s.Unserved(ctx, lanes)) }),
		probe("attention", 0, func(s *Store) error { return errorOf(Inspect.CountAttention(ctx, s.db)) }),
		probe("glance", 0, func(s *Store) error { return Inspect.Glance(ctx, s.db) }),
		probe("in doubt", 0, func(s *Store) error { return errorOf(lostcommits.Except(ctx, s.db, nil)) }),
		probe("refused", 0, func(s *Store) error { return errorOf(stuckrows.Refused(ctx, s.db)) }),
		probe("inherited", 0, func(s *Store) error { return errorOf(Inherited(ctx, s.db)) }),
		probe("may have old", 2*wholeBacklog, func(s *Store) error {
			return errorOf(s.MayHaveOld(ctx, burst.Lane, Age{Memory: 24 * time.Hour}))
		}),
		probe("old items", wholeBacklog, func(s *Store) error { return errorOf(s.OldItems(ctx)) }),
		probe("unrecorded", wholeBacklog, func(s *Store) error { return errorOf(NewStore(s.db, DefaultPolicy()).Unrecorded(ctx)) }),
		probe("aged page", 0, func(s *Store) error {
			_, _, _, err := purging(s).AgedPage(ctx, time.Hour, 1000, 50)
			return err
		}),
		probe("remove", 0, func(s *Store) error { return errorOf(purging(s).Remove(ctx, retention, 1000, 1005)) }),
		probe("removable", 0, func(s *Store) error { return some(purging(s).Removable(ctx, retention, 1000, 1005)) }),
	}
}

// Inspect has functions of package inspect. inspect_test.go sets them, since only it may import that package.
var Inspect struct {
	Glance         func(context.Context, DB) error
	CountAttention func(context.Context, fetch.DB) (int64, error)
	Attempts       func(context.Context, fetch.DB, int64) ([]Attempt, error)
}

// purging returns the statements of retention for a store's database.
func purging(s *Store) purge.Store { return purge.Store{DB: s.db} }
