package archtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// goQuotedFlag matches a flag whose value is quoted for Go. With a colon after it, an error names a wrong value, which
// nobody pastes.
var goQuotedFlag = regexp.MustCompile(`--[a-z][a-z-]*[ =](?:%[.\d\[\]]*q|'%[.\d\[\]]*[sv]'|" ?\+ ?strconv\.Quote\()[^:]`)

// In Go's quotes, a shell expands $name. In bare single quotes, an apostrophe ends the word.
func TestPrintedFlagsAreQuotedForAShell(t *testing.T) {
	err := filepath.WalkDir("../../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "--") && goQuotedFlag.MatchString(line) {
				t.Errorf("%s: use sanitize.Argument in %s", path, strings.TrimSpace(line))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
