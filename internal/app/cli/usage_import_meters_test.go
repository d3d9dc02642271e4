package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Neither another meter, a repeat nor a correction counts a row's events twice, with ids or without.
func TestUsageImportOfSeveralMeters(t *testing.T) {
	t.Parallel()
	const calls = `tenant_key,at,in,out,status,id
41,2026-03-01T09:00:00Z,10,1,ok,a
41,2026-03-01T10:00:00Z,20,two,ok,b
42,2026-03-01T11:00:00Z,30,,cached,c
42,2026-03-01T12:00:00Z,40,4,failed,d
`
	for _, id := range []string{"--ignore=id", "--column=id=event_id"} {
		c, db := onDatabase(t)
		dir := t.TempDir()
		refused := filepath.Join(dir, "refused")
		first := []string{"usage", "import", saved(dir, "calls.csv", calls), id,
			"--meter", "input=in", "--meter", "output=out", "--where", "status!=failed"}
		c.run(slices.Concat(first, []string{"--errors", refused})...).
			wants(exitFindings, "line 3, meter output", "1 line left out", "4 recorded")
		text, err := os.ReadFile(refused)
		must(err)
		saved(dir, "refused", strings.ReplaceAll(string(text), "two", "2"))
		c.run("usage", "import", refused).wants(exitOK, "1 recorded")
		c.run("usage", "import", refused).wants(exitOK, "0 recorded")
		saved(dir, "calls.csv", strings.ReplaceAll(calls, "two", "2"))
		c.run(append(first, "--meter", "hits=1", "--where", "hits:status=cached")...).wants(exitOK, "1 recorded")
		wantsRecorded(t, db, "input", "41 10 09:00; 41 20 10:00; 42 30 11:00")
		wantsRecorded(t, db, "output", "41 1 09:00; 41 2 10:00")
		wantsRecorded(t, db, "hits", "42 1 11:00")
	}
}

func TestUsageImportOfAReport(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	const tenant = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	for meter, report := range map[string]string{
		"table": "date,product,quantity,unit\n2026-03-01,ci,7,min\n2026-03-01,disk,9,GB\n",
		"objects": `{"date": "2026-03-01", "product": "ci", "quantity": 7, "unit": "min"}
			{"date": "2026-03-01", "quantity": 9}`,
	} {
		path := saved(t.TempDir(), meter, report)
		if r := c.run("usage", "import", path); !strings.Contains(r.stderr, `"date", "product", "quantity", "unit"`) {
			t.Errorf("got %s", r.stderr)
		}
		with := func(flags ...string) *result {
			return c.run(append([]string{"usage", "import", path, "--tenant", tenant, "--meter", meter,
				"--column", "date=at", "--zone", "UTC", "--ignore-others"}, flags...)...)
		}
		const value = "--column=quantity=value"
		with().wants(exitFindings, "has no value")
		with(value, "--where", "prodct!=disk").wants(exitUsage, `no column "prodct"`)
		with(value, "--where", "product!=CI").wants(exitFindings, "Nothing was recorded")
		with(value, "--where", "product=ｃｉ.").wants(exitFindings, "Nothing was recorded")
		with(value, "--column", "unit=tenant_key").wants(exitFindings, "Nothing was recorded")
		with(value, "--where", "product=ci", "--where", "product=other").wants(exitOK)
		wantsRecorded(t, db, meter, tenant+" 7 00:00")
	}
}

func TestUsageImportOfIntegerTenantsAsFloats(t *testing.T) {
	t.Parallel()
	path := saved(t.TempDir(), "f.csv", "tenant_key,at\n41.0,2026-03-01T09:00:00Z\nv1.0,2026-03-01T09:00:00Z\n")
	newCLI(t).run("usage", "import", path, "--meter", "m", "--dry-run").wants(exitFindings, "line 2", "1 valid")
}
