package cli

import (
	"path/filepath"
	"testing"
)

// A file's values are rounded to 20 decimals, and its lines are recognised when it comes again, also under another name.
func TestUsageImportRounds(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	saved(dir, "costs.csv", "tenant_key,meter,at,value,event_id\n"+
		"t1,m,2026-03-01T12:00:00Z,1.7488000000000005E-05,\n"+
		"t1,m,2026-03-01T12:00:00Z,0.333333333333333333333333,a\n")
	file := filepath.Join(dir, "costs.csv")
	c.run("usage", "import", file).wants(exitOK, "2 recorded")
	c.run("usage", "import", file).wants(exitOK, "0 recorded, 2 already there")
	c.run("usage", "import", file, "--name", "other").wants(exitFindings, "Nothing was recorded.")
	if got, want := usageRows(t, db), "0.00001748800000000001 {}; 0.33333333333333333333 {}"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}
