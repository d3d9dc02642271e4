package connect_test

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Whoever reads an error reads why nothing worked first, and not that the server has no TLS, which was tried before.
func TestTheCauseComesFirst(t *testing.T) {
	u, err := url.Parse(pgtest.New(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	query := u.Query()
	query.Set("sslmode", "prefer")
	u.RawQuery, u.Path = query.Encode(), "/gone"
	pool, err := connect.Open(t.Context(), u.String(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	db := pool.DB()
	defer db.Close()
	_, direct := connect.Direct(t.Context(), u.String(), nil, nil)
	for way, err := range map[string]error{"pool": pool.Ping(t.Context()), "direct": direct, "database/sql": db.PingContext(t.Context())} {
		if err == nil {
			t.Errorf("%s: no error", way)
			continue
		}
		text := err.Error()
		cause, tls := strings.Index(text, `database "gone" does not exist`), strings.Index(text, "tls error")
		var pg *pgconn.PgError
		if cause < 0 || tls >= 0 && tls < cause || !errors.As(err, &pg) || pg.Code != "3D000" {
			t.Errorf("%s: %s", way, text)
		}
		if tls < 0 {
			t.Errorf("%s: TLS wasn't tried, so this tests nothing: %s", way, text)
		}
	}
}
