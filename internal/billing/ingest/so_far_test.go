package ingest

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The usage so far is that of all databases, or the response says why not.
func TestSoFar(t *testing.T) {
	a, b := pgtest.Migrated(t), pgtest.Migrated(t)
	for _, db := range []*pgtest.DB{a, b} {
		db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'sum', 'test'), ('seats', 'max', 'test');
			INSERT INTO weir.usage (tenant_key, meter, value, at)
			VALUES ('t', 'm', 1.25, '2026-02-20Z'), ('t', 'm', 100, '2026-03-20Z'), ('t', 'seats', 3, '2026-03-02Z'), ('u', 'm', 1, '2026-03-02Z')`)
	}
	a.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('u', '2026-02-10Z'); INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('v', 'seats', 4, '2026-03-02Z')`)
	b.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('t', '2026-02-15Z'), ('u', '2026-02-11Z')`)
	server := func(all ...Database) *Server {
		s := New(Defaults(), a.Pool(), func() []string { return []string{"any", "limited tenants=t"} }, slog.New(slog.DiscardHandler))
		s.All = all
		return s
	}
	closed := pgtest.Open(t, b.URL(), nil)
	closed.Close()
	one, both, down := server(), server(Database{"a", a.Pool()}, Database{"b", b.Pool()}), server(Database{"a", a.Pool()}, Database{"b", closed})
	const march = "&at=2026-03-05T00:00:00Z"
	for _, tt := range []struct {
		server             *Server
		token, query, want string
	}{
		{one, "limited", "tenant=t&meter=m" + march, `200 {"total":"100","begins":"2026-03-01T00:00:00Z","ends":"2026-04-01T00:00:00Z"}`},
		{one, "any", "tenant=nobody&meter=m", `200 {"total":"0",`},
		{both, "any", "tenant=t&meter=m" + march, `200 {"total":"2.5","begins":"2026-02-15T00:00:00Z","ends":"2026-03-15T00:00:00Z"}`},
		{both, "any", "tenant=v&meter=seats" + march, `200 {"total":"4",`},
		{both, "any", "tenant=t&meter=seats" + march, `409 {"error":"weir can't give a total, since the tenant has usage in the databases a and b`},
		{both, "any", "tenant=u&meter=m" + march, `409 {"error":"weir can't give a total, since the databases a and b have different billing periods`},
		{down, "any", "tenant=t&meter=m", "503"},
		{one, "limited", "tenant=u&meter=m", "403"},
		{one, "nobody", "tenant=t&meter=m", "401"},
		{one, "any", "tenant=t&meter=other", `400 {"error":"there is no meter`},
		{one, "any", "tenant=t", `400 {"error":"the parameter tenant or meter is missing`},
		{one, "any", "tenant=%00&meter=m", "400"},
		{one, "any", "tenant=t&meter=m&at=noon", `400 {"error":"at is`},
		{one, "any", "tenant=t&meter=m&by=day", "400"},
	} {
		r, w := httptest.NewRequestWithContext(t.Context(), "GET", SoFarPath+"?"+tt.query, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+tt.token)
		tt.server.ServeHTTP(w, r)
		if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: want %s, got %s", tt.query, tt.want, got)
		}
	}
}
