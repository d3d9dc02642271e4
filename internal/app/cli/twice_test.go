package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// No way to close an item that may have arrived takes it for unbilled, even if its attempts were taken back.
func TestClosingWhatMayBeBilled(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	tried := func(ref string) string {
		id := arg(stage(t, db, ref, machine.Uncertain))
		c.confirm("not found", "recover", id, "--as", "pending").wants(exitOK)
		return id
	}

	id := tried("replaced")
	c.run("hold", id).wants(exitOK, "may be billed already")
	c.confirm("wrong value", "hold", id).wants(exitOK)
	replace := []string{"replace", id, "--payload", `{"value": "5"}`, "--reason", "wrong value"}
	replace = append(replace, "--yes", "--token", tokenIn(c.run(replace...).wants(exitOK, "CAUTION (1 item", "--may-bill-twice").stdout))
	c.run(replace...).wants(exitUsage, "may be billed twice, so nothing was done")
	c.run(append(replace, "--may-bill-twice")...).wants(exitOK, "replaced 1 item")
	said := c.run("show", id).wants(exitOK, "another item has replaced it").stdout

	id = tried("abandoned")
	said += c.run("abandon", id).wants(exitOK, "1 item may have arrived").stdout
	c.confirm("wrong value", "abandon", id).wants(exitOK)
	said += c.run("show", id).wants(exitOK, "may be billed already").stdout
	c.run("requeue", id).wants(exitFindings, "may be billed already")
	if strings.Contains(said, "never billed") || strings.Contains(said, "new subject_ref") {
		t.Errorf("it is taken for unbilled:\n%s", said)
	}
}
