package cli

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// stage puts one item into state, along the machine's own edges, and answers its id.
func stage(t *testing.T, db *pgtest.DB, ref string, state machine.State) int64 {
	t.Helper()
	ctx := t.Context()
	it := outbox.Item{TenantKey: "t1", SubjectRef: ref, Mode: "test", MappingVersion: "1", Payload: map[string]any{"customer": "cus_1", "meter": "m", "value": "1", "timestamp": time.Now().Unix()}}
	if state == machine.Quarantined {
		it.QuarantineReason = "unknown_meter"
	}
	tx, err := db.Pool().Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	receipts, err := outbox.Enqueue(ctx, tx, it)
	if err == nil {
		err = tx.Commit(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	id := receipts[0].ID
	if state == machine.Pending || state == machine.Quarantined {
		return id
	}
	policy := machine.DefaultPolicy()
	policy.Lease = 30 * time.Minute // list and show tell when it has expired
	s := machine.NewStore(db.Pool(), policy)
	claimed, err := s.Claim(ctx, machine.Claimer{Exporter: "stripe", Owner: "w1"}, []int64{id})
	if err != nil || len(claimed) != 1 {
		t.Fatalf("claim %d: got %v, %v", id, claimed, err)
	}
	claim, cause := claimed[0].Ref(), machine.Cause{Code: "http_500", Detail: "no answer"}
	switch state {
	case machine.Accepted, machine.Confirmed:
		_, err = s.Accept(ctx, []machine.Acceptance{{Ref: claim}})
		if state == machine.Confirmed && err == nil {
			_, err = s.Confirm(ctx, []machine.Ref{claim})
		}
	case machine.Uncertain:
		_, err = s.Doubt(ctx, []machine.Failure{{Ref: claim, Cause: cause}})
	case machine.Rejected:
		_, err = s.Reject(ctx, []machine.Failure{{Ref: claim, Cause: cause}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// stateOf is where an item stands.
func stateOf(t *testing.T, db *pgtest.DB, id int64) (state machine.State) {
	t.Helper()
	if err := db.Pool().QueryRow(t.Context(), `SELECT state FROM weir.deliveries WHERE id = $1`, id).Scan(&state); err != nil {
		t.Fatal(err)
	}
	return state
}

func TestList(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("list").wants(exitOK, "No items match.")
	for _, state := range machine.States {
		stage(t, db, "ref-"+string(state), state)
	}
	all := c.run("list").wants(exitOK, "ID", "ref-pending", "ref-leased", "ref-accepted", "ref-confirmed", "http_500: no answer", "unknown_meter")
	if strings.Index(all.stdout, "ref-quarantined") > strings.Index(all.stdout, "ref-pending") {
		t.Error("want the newest first")
	}
	for _, tt := range []struct {
		args string
		want string // the states that are listed
	}{
		{"--attention", "uncertain rejected quarantined"},
		{"--attention --exporter other", ""},
		{"--state pending", "pending"},
		{"--state leased,accepted", "leased accepted"},
		{"--state confirmed --exporter stripe --tenant t1 --mapping-version 1", "confirmed"},
		{"--quarantine-reason unknown_meter", "quarantined"},
		{"--error http_5", "uncertain rejected"},
		{"--tenant t2", ""},
		{"--after 6", "quarantined"},
		{"--before 2", "pending"},
		{"--oldest-first --limit 2", "pending leased"},
	} {
		t.Run(tt.args, func(t *testing.T) {
			c.t = t
			r := c.run(append([]string{"list"}, strings.Fields(tt.args)...)...).wants(exitOK)
			for _, state := range machine.States {
				want := strings.Contains(" "+tt.want+" ", " "+string(state)+" ")
				if got := strings.Contains(r.stdout, "ref-"+string(state)); got != want {
					t.Errorf("%s listed: %t, want %t", state, got, want)
				}
			}
		})
	}
	c.t = t
	c.run("list", "--limit", "3").wants(exitOK, "There are more items: add --before 5")
	c.run("list", "--limit", "0").wants(exitUsage)
	c.run("list", "--state", "pendign").wants(exitUsage, "did you mean pending?")
	lines := strings.Split(strings.TrimSpace(c.run("list", "--json", "--limit", "4").wants(exitOK).stdout), "\n")
	if len(lines) != 4 || !strings.HasPrefix(lines[0], `{"id":7,"state":"quarantined"`) {
		t.Errorf("got %d lines, the first %s", len(lines), lines[0])
	}
}

func TestListWithoutSchema(t *testing.T) {
	t.Parallel()
	c := newCLI(t, way(t, pgtest.New(t).URL())...)
	c.run("list").wants(exitFailed, "run weir migrate up")
}

// What comes from outside can't move the cursor or hide a line.
func TestListEscapes(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	// Rows from before the schema refused such texts.
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER immutable`)
	db.Exec(t, `UPDATE weir.outbox SET subject_ref = $2 WHERE id = $1`, stage(t, db, "a", machine.Pending), "a\x1b[2Jb\nc")
	r := c.run("list").wants(exitOK)
	r2 := c.run("show", "1").wants(exitOK)
	if strings.Contains(r.stdout+r2.stdout, "\x1b") || strings.Contains(r.stdout, "b\nc") {
		t.Errorf("got %q", r.stdout)
	}
}

func TestShow(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	wants := map[machine.State][]string{
		machine.Pending:     {"No relay runs", "will send this item", "weir status"},
		machine.Leased:      {"held by", "w1", "a relay is sending it"},
		machine.Accepted:    {"accepted", "the provider has accepted it"},
		machine.Confirmed:   {"the provider's records confirm it"},
		machine.Uncertain:   {"last error", "http_500: no answer", "weir recover 5 --as accepted", "--as pending", "doesn't bill it twice"},
		machine.Rejected:    {"weir abandon 6"},
		machine.Quarantined: {"quarantined for", "unknown_meter", "weir requeue 7", "weir abandon 7"},
	}
	for _, state := range machine.States {
		id := stage(t, db, "ref-"+string(state), state)
		name := outbox.Identifier(outbox.Item{TenantKey: "t1", SubjectRef: "ref-" + string(state), Mode: "test", MappingVersion: "1"})
		r := c.run("show", name).wants(exitOK, wants[state]...)
		r.wants(exitOK, name, `"customer": "cus_1"`)
		if stateOf(t, db, id) != state {
			t.Errorf("show moved the item")
		}
	}
	c.run("requeue", "--yes", "--actor", "ann", "--reason", "meter made", "--token", tokenIn(c.run("requeue", "7").stdout)).wants(exitOK)
	c.run("show", "7").wants(exitOK, "history", "ann", "requeue", "quarantined → pending", "meter made")
	var got struct {
		ID         int64
		State      string
		Operations []inspect.Operation
		Next       []string
	}
	c.run("show", "7", "--json").json(&got)
	if got.ID != 7 || got.State != "pending" || len(got.Operations) != 1 || len(got.Next) == 0 {
		t.Errorf("got %+v", got)
	}
	c.run("show", "99").wants(exitFailed, "no such item")
	c.run("show", "weir_"+strings.Repeat("0", 64)).wants(exitFailed, "no such item")
	c.run("show", "x").wants(exitUsage, "neither an id nor an identifier")
}

// A list takes no more memory for items that hold more, nor for more items.
func TestLongListsTakeLittleMemory(t *testing.T) {
	pgtest.Long(t)
	c, db := onDatabase(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
		SELECT 't', g::text, 'test', '1', jsonb_build_object('text', repeat('x', 1048000)), 'large' FROM generate_series(1, $1::int) g`, effort.Pick(40, 100))
	for _, args := range [][]string{{"list", "--limit", "1000"}, {"list", "--limit", "1000", "--json"}, {"requeue", "--tenant", "t"}} {
		used := &heap{}
		used.Write(nil) //nolint:errcheck // it never fails
		if code := run(t.Context(), args, strings.NewReader(""), used, used, c.env); code != exitOK {
			t.Errorf("weir %s: exit code %d", args, code)
		}
		if used.most > 16<<20 {
			t.Errorf("weir %s: the heap grew by %d MiB", args, used.most>>20)
		}
	}
}

// heap is an output that measures what is in use while it is written to.
type heap struct {
	began, most, lines int64
}

func (h *heap) Write(p []byte) (int, error) {
	if h.lines++; h.lines%20 < 3 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if h.began == 0 {
			h.began = int64(m.HeapAlloc)
		}
		h.most = max(h.most, int64(m.HeapAlloc)-h.began)
	}
	return len(p), nil
}
