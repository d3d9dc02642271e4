package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// moveSQL stands for the move of an outbox table: it enqueues events of one customer, in one line.
const moveSQL = `
CREATE FUNCTION public.move(prefix text, items int) RETURNS bigint[] LANGUAGE sql AS $$
    WITH added AS (
        INSERT INTO weir.outbox (tenant_key, subject_ref, mode, order_key, payload)
        SELECT 'cus_1', prefix || n, 'live', 'k',
               jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '1', 'timestamp', now())
          FROM generate_series(1, items) n
        RETURNING id
    )
    SELECT array_agg(id) FROM added
$$`

// moving offers moves to the lane stripe.
type moving struct {
	t       *testing.T
	db      *pgtest.DB
	mailbox *handover.Mailbox
}

func newMoving(t *testing.T, db *pgtest.DB) moving {
	db.Exec(t, moveSQL)
	return moving{t: t, db: db, mailbox: handover.NewMailbox()}
}

func (m moving) tie(c *Config) {
	c.ties().Mailboxes = map[string]*handover.Mailbox{"stripe": m.mailbox}
}

// offer offers a move once. It first wakes the claimer, which opens the mailbox if it takes moves.
func (m moving) offer(prefix string, items int) error {
	signal(m.mailbox.Offered)
	var ids []int64
	return m.mailbox.Offer(handover.Job{
		SQL:  `SELECT ids FROM public.move($1, $2) ids`,
		Args: []any{prefix, items},
		Into: []any{&ids},
		IDs:  func() []int64 { return ids },
	})
}

// handOver offers a move until the lane has run it.
func (m moving) handOver(prefix string, items int) (err error) {
	m.t.Helper()
	pgtest.Eventually(m.t, patience, func() bool {
		err = m.offer(prefix, items)
		return !errors.Is(err, handover.ErrNotRun)
	})
	return err
}

func (m moving) move(prefix string, items int) {
	m.t.Helper()
	if err := m.handOver(prefix, items); err != nil {
		m.t.Fatal(err)
	}
}

func (m moving) count(sql string) int {
	m.t.Helper()
	n, err := fetch.Value[int](m.t.Context(), m.db.Pool(), "count", sql)
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

// noteClaimsSQL records the items that were claimed by the transaction that enqueued them.
const noteClaimsSQL = `
CREATE TABLE public.claimed_at_once (id bigint);
CREATE FUNCTION public.note_claim() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO public.claimed_at_once SELECT id FROM weir.outbox WHERE id = NEW.id AND xmin = pg_current_xact_id()::xid;
    RETURN NULL;
END $$;
CREATE TRIGGER note_claim AFTER UPDATE OF lease_token ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION public.note_claim()`

// Each item is sent once and in order, whether the move's own transaction claims it or not. Nothing here polls or sweeps.
func TestHandedOverMovesAreClaimedAtOnceIfTheyFit(t *testing.T) {
	for _, c := range []struct {
		order   machine.Order
		streams bool
	}{{machine.BestEffort, true}, {machine.BestEffort, false}, {machine.PerKey, true}, {machine.PerKey, false}} {
		t.Run(fmt.Sprint(c.order, " ", c.streams), func(t *testing.T) {
			m := newMoving(t, pgtest.Migrated(t))
			m.db.Exec(t, noteClaimsSQL)
			p := newProvider()
			p.limits.Concurrency = 1
			p.limits.Batch = 10
			start(t, m.db.URL(), p, func(config *Config) {
				m.tie(config)
				config.Lanes[0].Order = c.order
				config.PollInterval = time.Hour
				if !c.streams {
					config.Replication = nil
				}
			})
			var want []string
			for _, move := range []struct {
				prefix string
				items  int
			}{{"few", 3}, {"none", 0}, {"many", 11}} {
				m.move(move.prefix, move.items)
				for n := range move.items {
					want = append(want, fmt.Sprint(move.prefix, n+1))
				}
				accepted(t, m.db.Pool(), len(want))
				if n := m.count(`SELECT count(*) FROM public.claimed_at_once`); n != 3 {
					t.Errorf("after %s, %d items were claimed by their moves, want 3", move.prefix, n)
				}
			}
			if got := p.sentInOrder(); !slices.Equal(got, want) {
				t.Errorf("sent %v, want %v", got, want)
			}
		})
	}
}

// The customer's first item gets a single call, and the others take the stream.
func TestHandedOverMovesOverflow(t *testing.T) {
	m, box := newMoving(t, pgtest.Migrated(t)), newTwoRoutes(t)
	r := start(t, m.db.URL(), box.sender("auto"), m.tie)
	r.streams(t)
	opensTheStream(t, r, m.db.Pool())
	m.db.Exec(t, noteClaimsSQL)
	m.move("moved", 5)
	accepted(t, m.db.Pool(), 65)
	if got, n := box.streamed(65), m.count(`SELECT count(*) FROM public.claimed_at_once`); got["cus_1"] != 4 || n != 5 {
		t.Errorf("the move has claimed %d items, and the stream has taken %v", n, got)
	}
}

// The pause holds from its commit on, also before the relay has read it.
func TestPausedLaneClaimsNoHandedOverItem(t *testing.T) {
	m := newMoving(t, pgtest.Migrated(t))
	start(t, m.db.URL(), newProvider(), m.tie).streams(t)
	m.move("before", 1)
	accepted(t, m.db.Pool(), 1)
	m.db.Exec(t, `INSERT INTO weir.lane_controls VALUES ('stripe', now(), 'ann', 'maintenance')`)
	m.move("paused", 2)
	if n := m.count(`SELECT count(*) FROM weir.deliveries WHERE state = 'pending' AND attempts = 0`); n != 2 {
		t.Errorf("%d items wait untried, want 2", n)
	}
	m.db.Exec(t, `UPDATE weir.lane_controls SET paused_at = NULL, paused_by = NULL, pause_reason = NULL`)
	accepted(t, m.db.Pool(), 3)
}

func TestStandbyTakesNoMove(t *testing.T) {
	m := newMoving(t, pgtest.Migrated(t))
	start(t, m.db.URL(), newLimitedAccount("test"), func(c *Config) { c.Owner = "first" }).streams(t)
	second := start(t, m.db.URL(), newLimitedAccount("test"), func(c *Config) {
		c.Owner = "second"
		m.tie(c)
	})
	standsBy(t, second, true)
	m.mailbox.Take() // as the lane does while it sends
	if err := m.offer("standby", 1); !errors.Is(err, handover.ErrNotRun) {
		t.Errorf("got %v, want ErrNotRun", err)
	}
}

// A claim that the database refuses takes the move back, so that the mover can commit it alone.
func TestRefusedClaimLeavesTheMoveToItsCaller(t *testing.T) {
	m := newMoving(t, pgtest.Migrated(t))
	m.db.Exec(t, `
CREATE SEQUENCE public.refusals;
CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refusal %', nextval('public.refusals'); END $$;
CREATE TRIGGER refuse AFTER UPDATE ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION public.refuse()`)
	r := start(t, m.db.URL(), newProvider(), m.tie)
	r.streams(t)
	pgtest.Eventually(t, patience, func() bool {
		if err := m.offer("refused", 1); !errors.Is(err, handover.ErrNotRun) {
			t.Fatalf("got %v, want ErrNotRun", err)
		}
		return m.count(`SELECT is_called::int FROM public.refusals`) == 1
	})
	if n, troubles := m.count(`SELECT count(*) FROM weir.outbox`), r.Status().Troubles; n != 0 || len(troubles) > 0 {
		t.Errorf("%d items are left, and these troubles: %v", n, troubles)
	}
	m.db.Exec(t, `DROP TRIGGER refuse ON weir.deliveries`)
	m.move("refused", 1)
	accepted(t, m.db.Pool(), 1)
}

// forgetfulPool loses the reply to each move, after its commit.
type forgetfulPool struct{ *Pool }

func (p forgetfulPool) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	rows, err := p.Pool.Query(ctx, sql, args...)
	if err == nil && strings.Contains(sql, "weir.enqueued") {
		rows.Close()
		return rows, io.ErrUnexpectedEOF
	}
	return rows, err
}

// The relay ends the leases itself, long before they would expire.
func TestHandedOverMoveWhoseReplyIsLost(t *testing.T) {
	m := newMoving(t, pgtest.Migrated(t))
	p := newProvider()
	start(t, m.db.URL(), p, func(c *Config) {
		m.tie(c)
		c.Pool = forgetfulPool{relaytest.Pool(t, m.db)}
		c.Policy.Lease = time.Hour
	})
	if err := m.handOver("lost", 2); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("got %v, want the connection's error", err)
	}
	accepted(t, m.db.Pool(), 2)
	if times, items := p.most(); times != 1 || items != 2 || m.count(`SELECT min(attempts) FROM weir.deliveries`) != 2 {
		t.Errorf("sent %d items, one of them %d times; want each once, by its second claim", items, times)
	}
}
