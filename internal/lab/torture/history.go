package torture

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// history has every version of every row of weir.deliveries, in the order of the commits. The harness has its own slot
// and publication for this, so it also sees versions that weir overwrites.
type history struct {
	world *world
	slot  string

	mu        sync.Mutex
	relations map[uint32]*pglogrepl.RelationMessage
	end       pglogrepl.LSN        // end of the last transaction that was read
	rows      map[int64][]*version // by id
}

// version is one version of a row of weir.deliveries, and the transaction that wrote it.
type version struct {
	commit time.Time // by the server's clock
	lsn    pglogrepl.LSN
	insert bool

	id              int64
	exporter        string
	state           machine.State
	from            machine.State
	token, attempts int64
	next            time.Time // next_attempt_at
	first           time.Time // first_attempt_at; zero if none
	expires         time.Time // lease_expires_at; zero if none
	cleared         time.Time // cleared_at; zero if none
	owner           string
	providerRef     string
	lastError       string
	reason          string // quarantine_reason
	abandoned       bool
}

func (v *version) String() string {
	return fmt.Sprintf("%s %v item %d: %s -> %s token=%d attempts=%d owner=%s first=%s next=%s expires=%s cleared=%s ref=%s reason=%s error=%q",
		clock(v.commit), v.lsn, v.id, v.from, v.state, v.token, v.attempts, v.owner, clock(v.first), clock(v.next), clock(v.expires),
		clock(v.cleared), v.providerRef, v.reason, v.lastError)
}

// takesOver reports whether v is a claim of an item whose lease has ended. A relay that renews its lease keeps the token.
func (v *version) takesOver(before *version) bool {
	return before.state == machine.Leased && v.state == machine.Leased && v.token != before.token
}

func clock(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("15:04:05.000000")
}

func newHistory(ctx context.Context, w *world) (*history, error) {
	h := &history{world: w, slot: "torture_" + w.database, relations: map[uint32]*pglogrepl.RelationMessage{}, rows: map[int64][]*version{}}
	if _, err := w.db().Exec(ctx, `CREATE PUBLICATION torture FOR TABLE weir.deliveries`); err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	return h, h.follow(ctx)
}

// follow creates the slot. When a database is copied, its slots stay with the original.
func (h *history) follow(ctx context.Context) error {
	_, err := h.world.db().Exec(ctx, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, h.slot)
	return fetch.Wrap("history", err)
}

// read reads what was committed since the last call.
func (h *history) read(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	rows, err := h.world.db().Query(ctx, `
SELECT data FROM pg_logical_slot_get_binary_changes($1, NULL, NULL, 'proto_version', '1', 'publication_names', 'torture')`, h.slot)
	var begin *pglogrepl.BeginMessage
	var open []*version
	var data []byte
	return fetch.Of("history", rows, err).Each([]any{&data}, func() error {
		message, err := pglogrepl.Parse(data)
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pglogrepl.RelationMessage:
			h.relations[m.RelationID] = m
		case *pglogrepl.BeginMessage:
			begin, open = m, nil
		case *pglogrepl.InsertMessage:
			open = append(open, h.version(m.RelationID, m.Tuple, begin, true))
		case *pglogrepl.UpdateMessage:
			open = append(open, h.version(m.RelationID, m.NewTuple, begin, false))
		case *pglogrepl.CommitMessage:
			// After a crash the server may repeat earlier transactions.
			if m.TransactionEndLSN > h.end {
				h.end = m.TransactionEndLSN
				for _, v := range open {
					h.rows[v.id] = append(h.rows[v.id], v)
				}
			}
		}
		return nil
	})
}

func (h *history) version(relation uint32, tuple *pglogrepl.TupleData, begin *pglogrepl.BeginMessage, insert bool) *version {
	text := map[string]string{} // of the columns that aren't null
	for i, c := range tuple.Columns {
		if c.DataType == pglogrepl.TupleDataTypeText {
			text[h.relations[relation].Columns[i].Name] = string(c.Data)
		}
	}
	return &version{
		commit: begin.CommitTime, lsn: begin.FinalLSN, insert: insert,
		id: number(text["id"]), exporter: text["exporter"],
		state: machine.State(text["state"]), from: machine.State(text["from_state"]),
		token: number(text["lease_token"]), attempts: number(text["attempts"]),
		next: moments(text["next_attempt_at"]), first: moments(text["first_attempt_at"]),
		expires: moments(text["lease_expires_at"]), cleared: moments(text["cleared_at"]),
		owner: text["lease_owner"], providerRef: text["provider_ref"], lastError: text["last_error"],
		reason: text["quarantine_reason"], abandoned: text["abandoned_at"] != "",
	}
}

func number(text string) int64 {
	n, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
	if err != nil {
		panic(err) // the column is an integer
	}
	return n
}

// moments parses a timestamptz from a server in UTC. "" is the zero time.
func moments(text string) time.Time {
	t, err := time.Parse("2006-01-02 15:04:05.999999Z07", strings.TrimSpace(text))
	if err != nil && text != "" {
		panic(err) // the column is a timestamptz
	}
	return t
}
