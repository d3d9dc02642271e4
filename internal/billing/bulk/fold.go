package bulk

import (
	"strings"
	"unicode"
)

// fold makes one name of Tenant Key, tenantKey and TENANT_KEY.
func fold(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == '\ufeff' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}
