package imported

import (
	"regexp"
	"strings"
)

// fileName matches a name with extensions that say how a file is saved, and not which file it is.
// weir.imported_events() has the same list, since release 0.2.0 kept a name as given.
var fileName = regexp.MustCompile(`(?s)^(.+?)(\.(csv|tsv|tab|psv|txt|json|jsonl|ndjson|gz|gzip|zst|zstd|bz2|xz|lz4|zip))+$`)

// Name returns the normal form of a name: in lower case, and without those extensions. Like Postgres in the collation
// C, it changes the case of ASCII only.
func Name(name string) string {
	name = strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, name)
	return fileName.ReplaceAllString(name, "$1")
}
