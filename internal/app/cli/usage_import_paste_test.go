package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The flags that the importer suggests work as they stand, whatever the file calls its columns.
func TestImporterAdviceCanBePasted(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	_, db := onDatabase(t)
	sh := newShell(t, "WEIR_DATABASE_URL="+db.URL())
	for _, key := range []string{`$lib`, "it's `id`", `a\\b \"c\"`} {
		saved(sh.dir, "events.ndjson", event("1", `,"`+key+`":"web"`))
		said := sh.paste("weir usage import events.ndjson --dry-run", exitUsage, exitFindings)
		_, advice, found := strings.Cut(said, "leave it out with ")
		if !found {
			t.Fatalf("%s: no advice in: %s", key, said)
		}
		flag, _, _ := strings.Cut(advice, "\n")
		sh.paste("weir usage import events.ndjson --dry-run " + flag)
	}
}
