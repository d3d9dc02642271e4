package cli

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/weir-relay/weir/machine"
)

// Windows PowerShell saves a command's output as UTF-16, and some editors add a mark to UTF-8.
func TestReplaceReadsAListWithAByteOrderMark(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stage(t, db, "a", machine.Quarantined)
	edited := strings.Replace(c.run("list", "--state", "quarantined", "--json").stdout, `"value":"1"`, `"value":"27"`, 1)
	for _, saved := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		var err error
		c.stdin, err = saved.NewEncoder().String(edited)
		must(err)
		c.run("replace", "--from", "-").wants(exitOK, "Would replace 1 item", `"27"`)
	}
}
