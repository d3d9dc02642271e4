package ingest

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Totals are those of days and months where the customer lives, for those who may see them.
func TestTotals(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
		SELECT source, tenant, meter, at, format('{"a": "%s"}', a), at + interval '1 hour', CASE meter WHEN 'level' THEN 'last' ELSE 'sum' END, 1, total, total, at
		  FROM (VALUES ('usage', 't', 'm', 'x', '2026-03-10T22:00:00Z'::timestamptz, 1.50), ('usage', 't', 'm', 'y', '2026-03-10T22:00:00Z', 2), ('calls', 't', 'm', 'x', '2026-03-10T23:00:00Z', 4),
		               ('usage', 't', 'level', 'x', '2026-03-10T08:00:00Z', 9), ('usage', 't', 'level', 'x', '2026-03-10T09:00:00Z', 7), ('usage', 't', 'level', 'y', '2026-03-10T08:00:00Z', 1),
		               ('usage', 't', 'fine', 'x', '2026-03-10T22:00:00Z', 5), ('usage', 'u', 'm', 'x', '2026-03-10T22:00:00Z', 100)) v (source, tenant, meter, a, at, total)`)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, width) VALUES ('fine', 'sum', 'test', '15 minutes')`)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, dimensions) VALUES ('m', 'sum', 'test', '{a,b}'), ('level', 'last', 'test', '{a}')`)
	db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('t', '2026-03-10T09:00:00Z'), ('t', '2026-03-10T23:00:00Z')`)
	const periods = "tenant=t&by=period&from=2026-03-10T22:30:00Z"
	server := start(t, New(Defaults(), db.Pool(), func() []string { return []string{"any", "limited tenants=t"} }, slog.New(slog.DiscardHandler)))
	for _, tt := range []struct {
		token, query string
		status       int
		want         string
	}{
		{"any", "tenant=t&meter=m&from=2026-03-01T00:00:00Z", 200, `{"usage":[{"from":"2026-03-10T00:00:00Z","meter":"m","rows":3,"total":"7.5"}]}`},
		{"limited", "tenant=t&meter=m&from=2026-03-01T00:00:00Z&zone=Europe/Berlin", 200, `"rows":2,"total":"3.5"},{"from":"2026-03-10T23:00:00Z","meter":"m","rows":1,"total":"4"}]}`},
		{"any", "tenant=t&meter=m&from=2026-03-01T00:00:00Z&by=month&group=a", 200, `{"usage":[{"from":"2026-03-01T00:00:00Z","meter":"m","group":"x","rows":2,"total":"5.5"},{"from":"2026-03-01T00:00:00Z","meter":"m","group":"y","rows":1,"total":"2"}]}`},
		{"any", "tenant=t&meter=level&from=2026-03-01T00:00:00Z", 200, `"rows":3,"total":"8"}`},
		{"any", "tenant=t&from=2026-03-10T23:00:00Z&to=2026-03-10T23:00:00Z", 200, `{"usage":[]}`},
		{"any", "tenant=t&meter=m&from=2026-03-01T00:00:00Z&zone=Asia/Kolkata", 200, `"total":"7.5"}],"warning":"in this time zone`},
		{"any", "tenant=t&meter=fine&from=2026-03-01T00:00:00Z&zone=Asia/Kathmandu", 200, `"total":"5"}]}`},
		{"any", "tenant=t&zone=%2B05:30", 400, "use a name"},
		{"any", periods + "&meter=m", 200, `[{"from":"2026-03-10T09:00:00Z","meter":"m","rows":2,"total":"3.5","to":"2026-03-10T23:00:00Z"},{"from":"2026-03-10T23:00:00Z"`},
		{"any", periods + "&meter=m&group=a&to=2026-03-10T23:00:00Z", 200, `"group":"y","rows":1,"total":"2","to":"2026-03-10T23:00:00Z"}]}`},
		{"any", periods + "&meter=level", 200, `"total":"8"`},
		{"any", periods + "&meter=level&group=a", 200, `period's total of 8"`},
		{"any", "tenant=t&meter=level&group=b", 400, "can't group by"},
		{"any", "tenant=t&group=c", 400, "can't group by"},
		{"any", "tenant=t&group=b&from=2026-03-01T00:00:00Z", 200, `"warning":"some usage of fine, level has no group`},
		{"limited", "tenant=u", 403, "may not see"},
		{"nobody", "tenant=t", 401, "Bearer"},
		{"any", "", 400, "tenant is missing"},
		{"any", "tenant=t&by=week", 400, "use hour, day or month"},
		{"any", "tenant=t&zone=Mars", 400, "time zone"},
		{"any", "tenant=t&from=yesterday", 400, "write it as in"},
		{"any", "tenant=t&tenant=u", 400, "at most once"},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/v1/usage?"+tt.query, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+tt.token)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != tt.status || !strings.Contains(string(body), tt.want) {
			t.Errorf("%s: want %d %s\ngot %s %s, %v", tt.query, tt.status, tt.want, response.Status, body, err)
		}
	}
}
