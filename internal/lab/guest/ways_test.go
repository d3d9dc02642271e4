package guest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/usage"
)

// writer records something new under the name ref.
type writer func(ctx context.Context, tx pgx.Tx, ref string) error

const (
	payload = `jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 1, 'timestamp', now())`
	insert  = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason) `
)

// plain is what the application would do without weir.
var plain = statement(`INSERT INTO public.outbox (ref, payload) VALUES ($1, ` + payload + `) ON CONFLICT DO NOTHING`)

// ways are the ways into weir that run in the application's transaction. HTTP and files have transactions of their own.
var ways = []struct {
	name  string
	write writer
}{
	{"item by INSERT", statement(insert + `VALUES ('acme', $1, 'test', '1', ` + payload + `, NULL) ON CONFLICT DO NOTHING`)},
	{"item with an unusual name", statement(insert + `VALUES ('Müller AG', $1, 'test', '1', ` + payload + `, NULL)`)},
	{"item of a held tenant", statement(insert + `VALUES ('held', $1, 'test', '1', ` + payload + `, NULL)`)},
	{"item in quarantine", statement(insert + `VALUES ('acme', $1, 'test', '1', ` + payload + `, 'no_customer')`)},
	{"item with an unfit payload", statement(insert + `VALUES ('acme', $1, 'test', '1', '{}', NULL)`)},
	{"item by weir.enqueue", statement(`SELECT weir.enqueue('acme', $1, 'test', '1', ` + payload + `)`)},
	{"item by COPY", copyOf(`weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)`, "acme,%s,events,test,1,{}")},
	{"item by Go", enqueue(1)},
	{"items by Go", enqueue(100)},
	{"usage by INSERT", statement(`INSERT INTO weir.usage (tenant_key, meter, value, key) VALUES ('acme', 'tokens', 1500 / 1073741824.0, $1)`)},
	{"usage by COPY", copyOf(`weir.usage (tenant_key, meter, value, key)`, "acme,tokens,1.7488000000000005E-05,%s")},
	{"usage by weir.record_usage", statement(`SELECT weir.record_usage('acme', 'tokens', 1 / 3e6, $1, now())`)},
	{"usage by usage.Record", func(ctx context.Context, tx pgx.Tx, ref string) error {
		_, err := usage.Record(ctx, tx, usage.Event{TenantKey: "acme", Meter: "tokens", ID: ref, At: time.Now()})
		return err
	}},
	{"usage by usage.Copy", func(ctx context.Context, tx pgx.Tx, ref string) error {
		_, err := usage.Copy(ctx, tx, slices.Values([]usage.Event{{TenantKey: "acme", Meter: "tokens", Key: ref}}))
		return err
	}},
	{"attached table", statement(`INSERT INTO public.requests (id) VALUES ($1)`)},
	{"followed events", changes("events", "n = 2", "tenant = 'other'")},
	{"followed events that are set aside", changes("events", "n = 0", "n = 2")},
	{"followed events that are invalid", changes("events", "at = '1990-01-01'", "at = now()")},
	{"followed counters", changes("counters", "n = 2", "n = 0")},
	{"followed rows with an end", changes("runs", "n = 2", "ended = now() + '1h'")},
	{"subscribed table", statement(`INSERT INTO public.orders (id) VALUES ($1)`)},
	{"inbox", statement(`SELECT weir.receive('billing', $1, 'content')`)},
}

func statement(sql string) writer {
	return func(ctx context.Context, tx pgx.Tx, ref string) error {
		_, err := tx.Exec(ctx, sql, ref)
		return err
	}
}

// changes inserts a row and changes it. An upsert takes no predicate lock, so any conflict is weir's.
func changes(table string, sets ...string) writer {
	return func(ctx context.Context, tx pgx.Tx, ref string) error {
		for _, set := range append([]string{"n = 1"}, sets...) {
			sql := `INSERT INTO public.` + table + ` VALUES ($1) ON CONFLICT (id) DO UPDATE SET ` + set
			if _, err := tx.Exec(ctx, sql, ref); err != nil {
				return err
			}
		}
		return nil
	}
}

func copyOf(table, line string) writer {
	return func(ctx context.Context, tx pgx.Tx, ref string) error {
		text := strings.NewReader(fmt.Sprintf(line, ref))
		_, err := tx.Conn().PgConn().CopyFrom(ctx, text, `COPY `+table+` FROM STDIN (FORMAT csv)`)
		return err
	}
}

func enqueue(n int) writer {
	return func(ctx context.Context, tx pgx.Tx, ref string) error {
		items := make([]outbox.Item, n)
		for i := range items {
			items[i] = outbox.Item{TenantKey: "acme", SubjectRef: fmt.Sprint(ref, ":", i), Exporter: "events",
				Mode: "test", MappingVersion: "1", Payload: map[string]int{"n": i}}
		}
		_, err := outbox.Enqueue(ctx, tx, items...)
		return err
	}
}
