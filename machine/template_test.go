package machine

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// The plain claim and the plain accept can be pasted into psql, and do their work there.
func TestClaimAndAcceptRunInPsql(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	config := f.db.Pool().Config().ConnConfig
	id := f.enqueue("pasted")
	for _, step := range []struct {
		file string
		want State
	}{{"sql/claim.sql", Leased}, {"sql/accept.sql", Accepted}} {
		text, err := os.ReadFile(step.file)
		if err != nil {
			t.Fatal(err)
		}
		psql := exec.CommandContext(t.Context(), "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1")
		psql.Env = append(psql.Environ(), "PGHOST="+config.Host, "PGPORT="+strconv.Itoa(int(config.Port)),
			"PGUSER="+config.User, "PGPASSWORD="+config.Password, "PGDATABASE="+config.Database)
		psql.Stdin = strings.NewReader(string(text) + `\reset`) // a statement without its semicolon doesn't run
		if output, err := psql.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", step.file, err, output)
		}
		if got := f.row(id).State; got != step.want {
			t.Fatalf("after %s the item is %s, want %s", step.file, got, step.want)
		}
	}
	if got := f.row(id).ProviderRef; got != "ref-1" {
		t.Errorf("the provider's reference is %q, want the example's", got)
	}
}

// What psql puts in for a part is what the relay of an unordered lane puts in. Only the check of the history differs.
func TestPsqlGetsThePlainParts(t *testing.T) {
	setLine := regexp.MustCompile(`(?m)^\\set (\w+) '?(.*?)'?$`)
	checked := 0
	for _, file := range []string{"claim.sql", "accept.sql"} {
		for _, set := range setLine.FindAllStringSubmatch(templateParts[file][""], -1) {
			name := set[1]
			if templateParts[name] == nil || name == "at_home" {
				continue
			}
			checked++
			inPsql := strings.ReplaceAll(set[2], "''", "'")
			if plain := expand(name, variant{}, map[string]string{"ids": ":ids"}); inPsql != plain {
				t.Errorf("%s sets %s to %q, but the plain part is %q", file, name, inPsql, plain)
			}
		}
	}
	if checked == 0 {
		t.Error("found no part")
	}
}
