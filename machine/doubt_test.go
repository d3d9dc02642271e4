package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/purge"
)

// An item is in doubt if a lost history may have had its identity, unless the destination says that it is new. purge.Retention
// leaves it until a person has confirmed it.
func TestInDoubt(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	now := time.Now().UTC()
	ago := func(hours int) string { return now.Add(-time.Duration(hours) * time.Hour).Format(time.RFC3339) }
	gap := func(from, to string) Home { g := "{[" + from + "," + to + ")}"; return Home{Gaps: g, Lost: g} }
	earlier, recent := gap(ago(5), ago(4)), gap(ago(1), ago(0))
	for i, tt := range []struct {
		what       string
		home       Home
		kind, ref  string
		used       string
		acceptance Acceptance
		want       string // provider_ref
		doubt      bool
	}{
		{"no failover", Home{}, "usage", "", ago(6), Acceptance{}, "", false},
		{"enqueued before it", gap(ago(-1), ago(-2)), "usage", "", ago(6), Acceptance{}, "", false},
		{"later usage", earlier, "usage", "", ago(3), Acceptance{}, "", false},
		{"earlier usage", earlier, "usage", "", ago(6), Acceptance{ProviderRef: "7"}, "duplicate? 7", true},
		{"new to the destination", earlier, "usage", "", ago(6), Acceptance{New: true}, "", false},
		{"known to the destination", earlier, "usage", "", ago(6), Acceptance{Duplicate: true}, "duplicate", true},
		{"no time, much later", earlier, "usage", "", "", Acceptance{Duplicate: true}, "duplicate", false},
		{"no time, right after it", recent, "usage", "", "", Acceptance{Duplicate: true}, "duplicate? duplicate", true},
		{"a window that was open", earlier, "window", "usage/m/" + ago(4) + "/", ago(3), Acceptance{}, "duplicate?", true},
		{"a later window", earlier, "window", "usage/m/" + ago(3) + "/", ago(3), Acceptance{}, "", false},
	} {
		lane, store := fmt.Sprint("lane", i), NewStore(f.pool, DefaultPolicy()).At(tt.home)
		var id int64
		err := f.pool.QueryRow(t.Context(), `INSERT INTO weir.outbox (exporter, tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
			VALUES ($1, 't', $2, $3 || '1', 'test', '1', jsonb_build_object('timestamp', nullif($4, ''))) RETURNING id`, lane, tt.kind, tt.ref, tt.used).Scan(&id)
		if err != nil {
			t.Fatal(err)
		}
		items, err := store.Claim(t.Context(), Claimer{Exporter: lane, Owner: "test"}, []int64{id})
		if err != nil || len(items) != 1 {
			t.Fatalf("%s: claim: %v, %v", tt.what, items, err)
		}
		tt.acceptance.Ref = items[0].Ref()
		if _, err := store.Accept(t.Context(), []Acceptance{tt.acceptance}); err != nil {
			t.Fatal(err)
		}
		var ref string
		var inDoubt bool
		err = f.pool.QueryRow(t.Context(), `SELECT coalesce(provider_ref, ''), `+lostcommits.SQL+` IS TRUE FROM weir.deliveries d WHERE id = $1`, id).Scan(&ref, &inDoubt)
		if err != nil || ref != tt.want || inDoubt != tt.doubt {
			t.Errorf("%s: provider_ref %q, in doubt %t, %v", tt.what, ref, inDoubt, err)
		}
		removed, err := purging(store).RemoveAll(t.Context(), purge.Retention{Lane: lane, Keep: time.Hour, At: now.Add(48 * time.Hour), Accepted: true}, 1000)
		if err != nil || (removed == 0) != tt.doubt {
			t.Errorf("%s: removed %d, %v", tt.what, removed, err)
		}
		confirmed, err := store.ConfirmInDoubt(t.Context(), []Version{{items[0].Ref(), items[0].Identity}}, Operator{"ada", "checked"})
		if err != nil || (len(confirmed) == 1) != tt.doubt {
			t.Errorf("%s: confirmed %v, %v", tt.what, confirmed, err)
		}
	}
	if left, err := lostcommits.Except(t.Context(), f.pool, nil); err != nil || len(left) != 0 {
		t.Errorf("got %v, %v", left, err)
	}
}

// Every way from uncertain to accepted leaves in doubt what a lost history may have sent.
func TestRecoveredItemsAreInDoubt(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	ctx, now := t.Context(), time.Now().UTC()
	gap := fmt.Sprintf("{[%s,%s)}", now.Add(-5*time.Hour).Format(time.RFC3339), now.Add(-4*time.Hour).Format(time.RFC3339))
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(f.pool.Exec(ctx, `INSERT INTO weir.home (history, gaps) VALUES (`+HistorySQL+`, $1::text::tstzmultirange) ON CONFLICT (one) DO UPDATE SET gaps = excluded.gaps`, gap))
	store := NewStore(f.pool, DefaultPolicy()).At(Home{Gaps: gap, Lost: gap})
	for i, tt := range []struct {
		hoursAgo time.Duration
		to       State
		why      string
		doubt    bool
	}{
		{6, Accepted, "", true},
		{6, Accepted, "the sum has it", true},
		{6, Pending, "", true},
		{6, Pending, RiskAccepted, true},
		{6, Pending, "the sum lacks it", false},
		{3, Accepted, "", false},
	} {
		var id int64
		must(nil, f.pool.QueryRow(ctx, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			VALUES ('t', $1, 'test', '1', jsonb_build_object('timestamp', $2::text)) RETURNING id`, fmt.Sprint(i), now.Add(-tt.hoursAgo*time.Hour).Format(time.RFC3339)).Scan(&id))
		claim := func() Item {
			items, err := store.Claim(ctx, Claimer{Exporter: "stripe", Owner: "test"}, []int64{id})
			if err != nil || len(items) != 1 {
				t.Fatalf("%v: claim: %v, %v", tt, items, err)
			}
			return items[0]
		}
		check := func(want bool) {
			t.Helper()
			if recordOf(t, f.pool, id).InDoubt != want {
				t.Fatalf("%v: want in doubt %t", tt, want)
			}
		}
		item := claim()
		must(store.Doubt(ctx, []Failure{{Ref: item.Ref(), Code: "timeout"}}))
		check(tt.hoursAgo == 6)
		must(NewStore(f.pool, DefaultPolicy()).RecoverAll(ctx, []Recovery{{item.Ref(), item.Identity, tt.to, tt.why}}, Operator{"ada", "checked"}))
		if tt.to == Pending {
			item = claim()
			must(store.Accept(ctx, []Acceptance{{Ref: item.Ref()}}))
		}
		check(tt.doubt)
	}
}
