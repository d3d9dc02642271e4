package config

import (
	"regexp"
	"strings"
)

var (
	// forOne matches the commands that may need --database. The others cover all databases, or use none.
	forOne = regexp.MustCompile(`(^|[^\w./-])weir (abandon|adopt|enqueue|gc|hold|inbox|invoices|list|mend|migrate down|migrate remove|` +
		`operations|pause|queue|reconcile|recover|release|replace|replay|requeue|resume|retention|retry|show|slot|subscriptions|` +
		`test billed|test reset|top|usage)\b`)
	// ownSettings matches the settings whose place a listed database's entry takes.
	ownSettings = regexp.MustCompile(`(^|[^\w.])(database\.url|database\.replication_url|replication\.slot|http\.console\.database_url)\b`)
	ownKeys     = map[string]string{
		"database.url": "url", "database.replication_url": "replication_url", "replication.slot": "slot", "http.console.database_url": "console_url",
	}
)

// Advise fits a message to the listed database that these settings are for: its commands get --database, and its settings are
// those of the database's entry. So all messages are written for a single database, and whoever shows one to a person calls
// this. Text in double quotes is data, and stays. A second call changes nothing.
func (c *Config) Advise(text string) string {
	if c == nil || c.label == "" {
		return text
	}
	text = replaceUnquoted(text, ownSettings, func(setting, _ string) string { return c.Path(ownKeys[setting]) })
	text = strings.ReplaceAll(text, "set replication.enabled to false", "set "+c.Path("poll")+" to true")
	if !c.Several() {
		return text
	}
	return replaceUnquoted(text, forOne, func(command, rest string) string {
		if rest, _, _ = strings.Cut(rest, "weir "); strings.Contains(rest, "--database ") || strings.Contains(rest, "--database=") {
			return command
		}
		return "--database " + c.label + " " + command
	})
}

// replaceUnquoted replaces the second group of each match. with also gets the rest of the line.
func replaceUnquoted(text string, pattern *regexp.Regexp, with func(match, rest string) string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		done := 0
		for _, m := range pattern.FindAllStringSubmatchIndex(line, -1) {
			from, to := m[4], m[5]
			if quotes := strings.Count(line[:from], `"`) - strings.Count(line[:from], `\"`); quotes%2 == 0 {
				out.WriteString(line[done:from] + with(line[from:to], line[to:]))
				done = to
			}
		}
		out.WriteString(line[done:])
	}
	return out.String()
}
