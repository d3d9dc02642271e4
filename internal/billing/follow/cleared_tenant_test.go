package follow

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const needsTenant = `tenant: account, at: at, where: account IS NOT NULL AND ok, meters: {sum: {value: n}}`

func TestClearedTenantIsSetAgain(t *testing.T) {
	pgtest.Long(t)
	for name, s := range map[string]script{
		"the same tenant": {entry: needsTenant, lines: `
			INSERT INTO jobs VALUES (1, 100, 'a'), (2, 10, NULL); INSERT INTO jobs VALUES (3, 1, 'a', now() - interval '2d') → a 101
			upkeep → a 101
			UPDATE jobs SET account = NULL → a 101
			UPDATE jobs SET account = 'a' → a 111
			upkeep → a 111
			UPDATE jobs SET account = NULL WHERE id = 1; UPDATE jobs SET account = 'a' → a 111
			upkeep → a 111
			UPDATE jobs SET ok = id <> 1 → a 11
			upkeep → a 11
			UPDATE jobs SET account = NULL; UPDATE jobs SET account = 'a', ok = true → a 111
			upkeep → a 111`},
		"another tenant, and a filter that becomes NULL": {
			entry: `tenant: account, at: at, where: account <> 'internal', meters: {sum: {value: n}}`, lines: `
			INSERT INTO jobs VALUES (1, 100) → a 100
			upkeep → a 100
			UPDATE jobs SET account = NULL; UPDATE jobs SET account = 'b' → a 100
			upkeep → a 100 !loaded
			dismiss loaded → a 100`},
	} {
		t.Run(name, s.play)
	}
}

// No relay has seen the first bill when the tenant returns.
func TestTenantIsSetAgainAtOnce(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(needsTenant)
	a.exec(`INSERT INTO jobs VALUES (1, 100)`)
	a.exec(`UPDATE jobs SET account = NULL`)
	a.exec(`UPDATE jobs SET account = 'a'`)
	a.compare()
	a.bills("a 100")
}
