package inspect

import (
	"encoding/json"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
)

// MostKeyParts limits the parts of a key in Filter.Payload: each may or may not begin a nested object.
const MostKeyParts = 6

// payloadPredicate returns Filter.Payload as a predicate in SQL/JSON path. In lax mode, which is the default, a path
// leads through arrays: https://www.postgresql.org/docs/current/functions-json.html#STRICT-AND-LAX-MODES
func payloadPredicate(pairs []string) string {
	tests := map[string][]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		tests[key] = append(tests[key], valueTests(value)...)
	}
	var all []string
	for key, test := range sorted.Map(tests) {
		var places []string
		for _, path := range keyPaths(key) {
			for _, root := range []string{`$`, `$."weir_body"`} { // an envelope's receiver sees only its body
				places = append(places, "exists("+root+path+" ? ("+strings.Join(test, " || ")+"))")
			}
		}
		all = append(all, "("+strings.Join(places, " || ")+")")
	}
	return strings.Join(all, " && ")
}

// KeyParts splits a key such as buyer.email or lines[0].sku.
func KeyParts(key string) []string {
	return strings.FieldsFunc(key, func(r rune) bool { return r == '.' || r == '[' || r == ']' })
}

// keyPaths returns the paths that a key may mean. A name may itself contain dots or brackets.
func keyPaths(key string) []string {
	parts := KeyParts(key)
	if len(parts) > MostKeyParts {
		parts = nil
	}
	paths := nestedPaths(parts)
	if len(parts) == 0 || strings.Join(parts, ".") != key {
		paths = append(paths, "."+quoteJSON(key))
	}
	return paths
}

var arrayIndex = regexp.MustCompile(`^(0|[1-9]\d{0,8})$`)

func nestedPaths(parts []string) (paths []string) {
	for n := 1; n <= len(parts); n++ {
		name := strings.Join(parts[:n], ".")
		steps := []string{"." + quoteJSON(name)}
		if arrayIndex.MatchString(name) {
			steps = append(steps, "["+name+"]")
		}
		rests := []string{""}
		if n < len(parts) {
			rests = nestedPaths(parts[n:])
		}
		for _, step := range steps {
			for _, rest := range rests {
				paths = append(paths, step+rest)
			}
		}
	}
	return paths
}

var decimalNumber = regexp.MustCompile(`^(-?(?:0|[1-9]\d{0,99}))(?:\.(\d{1,100}))?$`)

// valueTests returns the conditions of which a value in a payload must meet one.
func valueTests(value string) []string {
	var exact string
	if strings.HasPrefix(value, `"`) && json.Unmarshal([]byte(value), &exact) == nil {
		return []string{"@ == " + quoteJSON(exact)}
	}
	tests := []string{"@ == " + quoteJSON(value)}
	if value == "true" || value == "false" || value == "null" {
		return append(tests, "@ == "+value)
	}
	number := decimalNumber.FindStringSubmatch(value)
	if number == nil {
		return tests
	}
	// Amounts are often kept as text, with any number of trailing zeros.
	decimals := `([.]0+)?`
	if digits := strings.TrimRight(number[2], "0"); digits != "" {
		decimals = "[.]" + digits + "0*"
	}
	return []string{"@ == " + value, `@ like_regex "^` + number[1] + decimals + `$"`}
}

func quoteJSON(text string) string {
	quoted, _ := json.Marshal(text) // every string has a form in JSON
	return string(quoted)
}
