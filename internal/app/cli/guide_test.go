package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The guide's examples work in their order, in one shell. Only the database and the ports are the test's.
func TestGuide(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	pages, err := filepath.Glob(repository + "/docs/guide/*.md")
	if err != nil {
		t.Fatal(err)
	}
	db := pgtest.New(t)
	address := "127.0.0.1:" + freePort(t)
	local := strings.NewReplacer(
		"postgres://localhost/app", "'"+db.URL()+"'",
		"weir sandbox", "weir sandbox --listen "+address,
		"127.0.0.1:12111", address,
	)
	script := `set -e
trap 'kill $(jobs -p); wait' EXIT
psql() { command psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 '` + libpqURL(t, db) + `'; }
`
	for _, page := range pages {
		for _, step := range blocks(t, page, "") {
			switch step.language {
			case "yaml":
				script += "(umask 077; cat >weir.yaml) <<'YAML'\n" + step.text + "YAML\n"
			case "sql":
				script += "psql <<'SQL'\n" + step.text + "SQL\n"
			case "sh":
				script += local.Replace(step.text)
			}
		}
	}
	// Send the last page's correction. The relay is the latest job, and has saved its outcomes when it ends.
	script += "weir usage flush --tenant cus_Q1\nkill $!\nwait $!\nweir run --once\n"
	s := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t))
	t.Log(s.paste(script))

	var billed string
	err = db.Pool().QueryRow(t.Context(), `
		SELECT string_agg(customer || ' ' || total, ', ' ORDER BY total)
		  FROM (SELECT payload->>'customer' AS customer, sum((payload->>'value')::numeric) AS total
		          FROM weir.items
		         WHERE state IN ('accepted', 'confirmed')
		         GROUP BY 1) totals`).Scan(&billed)
	if want := "cus_T1 42, cus_Q1 1200, cus_Qa81 1984"; err != nil || billed != want {
		t.Errorf("billed %q (%v), want %q", billed, err, want)
	}
}
