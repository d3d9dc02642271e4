package pgerr

import "regexp"

// printedState is how pgx ends the text of a server's error.
var printedState = regexp.MustCompile(`\(SQLSTATE ([0-9A-Z]{5})\)`)

// StateIn returns the SQLSTATE in the text of a stored error, or "" if it has none. Of several, it returns the first.
// For an error value, use State.
func StateIn(text string) string {
	if match := printedState.FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}
