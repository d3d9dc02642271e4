package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	weirprocess "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// BenchmarkFiles loads a file into an empty database, and then copies the resulting rows into another with a bare COPY.
// It reports the ratio of their times, and that of their CPU times with Postgres'.
func BenchmarkFiles(b *testing.B) {
	lines := pgtest.Size(200_000)
	events := []string{"weir.usage (tenant_key, meter, value, at, dimensions, key)", "weir.usage_events"}
	items := []string{"weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)"}
	const columns, event = "tenant_key,meter,value,at,dimensions.model\n", "t%[2]d,tokens,%[1]d.5,%[3]s,large\n"
	for _, tt := range []struct {
		name, command, header, line, layout string
		tables                              []string
		beside                              bool // another file with the same times is imported first
	}{
		{"events.csv", "usage import", columns, event, "2006-01-02 15:04:05.000-07", events, false},
		{"overlap.csv", "usage import", columns, event, "2006-01-02 15:04:05.000-07", events, true},
		{"events.ndjson", "usage import", "", `{"event_id":"e%07[1]d","tenant_key":"t%[2]d","meter":"tokens","value":%[1]d.5,"at":%[3]q,` +
			`"dimensions":{"model":"large"}}` + "\n", time.RFC3339Nano, events, false},
		{"items.csv", "enqueue", "subject_ref,tenant_key,mode,mapping_version,payload.customer,payload.meter,payload.value,payload.timestamp\n",
			"r%07[1]d,t%[2]d,test,1,cus_%[2]d,tokens,%[1]d.5,%[3]s\n", time.RFC3339, items, false},
		{"items.ndjson", "enqueue", "", `{"subject_ref":"r%07[1]d","tenant_key":"t%[2]d","mode":"test","mapping_version":"1",` +
			`"payload":{"customer":"cus_%[2]d","meter":"tokens","value":"%[1]d.5","timestamp":%[3]q}}` + "\n", time.RFC3339, items, false},
	} {
		b.Run(tt.name, func(b *testing.B) {
			file := func(name string, step int) string {
				text, start := bytes.NewBufferString(tt.header), time.Now().UTC().Add(-time.Hour)
				for i := 0; i < lines; i += step {
					fmt.Fprintf(text, tt.line, i+step*lines, i%1000, start.Add(time.Duration(i)*time.Millisecond).Format(tt.layout))
				}
				return saved(b.TempDir(), name, text.String())
			}
			path := file(tt.name, 1)
			var weir, bare stopwatch
			for b.Loop() {
				loaded, copied := quietServer(b), quietServer(b)
				load := func(path string) {
					var out bytes.Buffer
					if run(b.Context(), append(strings.Fields(tt.command), path), nil, &out, &out, []string{"WEIR_DATABASE_URL=" + loaded.Config().ConnString()}) != exitOK {
						b.Fatalf("%.1000s", &out)
					}
				}
				if tt.beside {
					load(file("other.csv", 1000))
				}
				weir.time(b, loaded, func() { load(path) })
				for _, table := range tt.tables {
					var rows bytes.Buffer
					name, list, _ := strings.Cut(table, " ")
					_, err := loaded.PgConn().CopyTo(b.Context(), &rows, fmt.Sprintf("COPY (SELECT %s FROM %s) TO STDOUT", cmp.Or(strings.Trim(list, "()"), "*"), name))
					must(err)
					bare.time(b, copied, func() { _, err = copied.PgConn().CopyFrom(b.Context(), &rows, "COPY "+table+" FROM STDIN") })
					must(err)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(lines*b.N)/weir.wall.Seconds(), "lines/s")
			b.ReportMetric(weir.wall.Seconds()/bare.wall.Seconds(), "time/COPY")
			b.ReportMetric((weir.own+weir.postgres).Seconds()/(bare.own+bare.postgres).Seconds(), "CPU/COPY")
			b.ReportMetric(weir.postgres.Seconds()/(bare.own+bare.postgres).Seconds(), "Postgres/COPY")
		})
	}
}

// quietServer connects to a migrated database on a server of its own, which does nothing unasked.
func quietServer(b *testing.B) *pgx.Conn {
	url := pgtest.Cluster(b, postgres.Options{Settings: map[string]string{"autovacuum": "off"}}).URL("postgres")
	must(migrations.Up(b.Context(), url))
	conn, err := pgx.Connect(b.Context(), url)
	must(err)
	b.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// stopwatch adds up the time that passes, and the CPU time of this process and of a database's server.
type stopwatch struct{ wall, own, postgres time.Duration }

func (s *stopwatch) time(b *testing.B, db *pgx.Conn, do func()) {
	server := func() (most time.Duration) {
		for range 3 { // a reading misses a backend that ends meanwhile
			used, err := weirprocess.FamilyCPU(int(db.PgConn().PID()))
			if err != nil {
				b.Skipf("needs Linux: %v", err)
			}
			most = max(most, used)
		}
		return most
	}
	runtime.GC()
	before, own, start := server(), weirprocess.OwnCPU(), time.Now()
	do()
	s.wall, s.own = s.wall+time.Since(start), s.own+weirprocess.OwnCPU()-own
	s.postgres += server() - before
}
