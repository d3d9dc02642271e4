package ledger

import (
	"regexp"
	"strings"
)

// extensions say how a file is saved, and not which file it is.
const extensions = `(\.(csv|tsv|tab|psv|txt|json|jsonl|ndjson|gz|gzip|zst|zstd|bz2|xz|lz4|zip))`

var fileName = regexp.MustCompile(`(?s)^(?:.*[/\\])?([^/\\]+?)` + extensions + `+$`)

// Name returns the normal form of a name: in lower case, and if it is the path of a file, without its folder and
// extensions. Like Postgres in the collation C, it changes the case of ASCII only.
func Name(name string) string {
	name = strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, name)
	if parts := fileName.FindStringSubmatch(name); parts != nil {
		return parts[1]
	}
	return name
}

// spellings returns a regular expression for the names that have a normal form. Release df61312 kept a name as given.
func spellings(name string) string {
	name = regexp.QuoteMeta(name)
	return `^(` + name + `|(.*[/\\])?` + name + extensions + `+)$`
}
