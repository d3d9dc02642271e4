package subscription

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// definitionsSQL returns a view and the views that it reads, by the names that they have in each other's definitions.
const definitionsSQL = `
WITH RECURSIVE views (oid) AS (
    SELECT to_regclass($1)::oid
     UNION
    SELECT c.oid
      FROM views v
      JOIN pg_rewrite r ON r.ev_class = v.oid
      JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = r.oid AND d.refclassid = 'pg_class'::regclass
      JOIN pg_class c ON c.oid = d.refobjid AND c.relkind = 'v'
)
SELECT oid::regclass::text, coalesce(pg_get_viewdef(oid), '')
  FROM views
 WHERE oid IS NOT NULL
 ORDER BY oid <> to_regclass($1)`

// TimeFilter returns the expression, such as now(), by which a subscription's filter depends on the time, or "". A row is
// read once, so a filter like send_at <= now() skips for good each row that isn't due by then.
//
// A filter is WHERE, HAVING, the condition of an inner join, or a CASE that can make the payload NULL. A time that only
// becomes part of the item is none. TimeFilter doesn't look into the application's functions.
func TimeFilter(ctx context.Context, db DB, name string) (string, error) {
	tx, err := begin(ctx, db)
	if err != nil {
		return "", err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has only read
	found, err := fetch.Structs[struct{ Name, Text string }](ctx, tx, "read the view", definitionsSQL, viewName(name))
	if err != nil || len(found) == 0 {
		return "", err
	}
	inner := definitions{}
	for _, v := range found[1:] {
		inner[v.Name] = v.Text
	}
	return inner.timeFilter(parseTerms(found[0].Text)), nil
}

// term is a word of a view's definition. If it is "(" or "CASE", inside has all up to its end.
type term struct {
	word   string
	inside []term
}

// sqlWords matches strings, qualified names, parentheses and commas. Postgres prints keywords in capitals, and quotes any
// name that has one.
var sqlWords = regexp.MustCompile(`'[^']*'|(?:"[^"]*"|[\w$.])+|[(),]`)

func parseTerms(definition string) []term {
	terms, _ := nestTerms(sqlWords.FindAllString(definition, -1))
	return terms
}

// nestTerms returns the terms up to the end of the current parenthesis or CASE, and the words after that.
func nestTerms(words []string) (terms []term, rest []string) {
	for len(words) > 0 {
		t := term{word: words[0]}
		words = words[1:]
		switch t.word {
		case ")", "END":
			return terms, words
		case "(", "CASE":
			t.inside, words = nestTerms(words)
		}
		terms = append(terms, t)
	}
	return terms, nil
}

// definitions has the text of each view that hasn't been searched yet.
type definitions map[string]string

// timeFilter searches a query, or a part of its FROM.
func (d definitions) timeFilter(terms []term) string {
	clause := "FROM"
	for i, t := range terms {
		switch t.word {
		case "SELECT", "WHERE", "HAVING", "GROUP", "ORDER", "WINDOW", "LEFT":
			clause = t.word // all of a LEFT JOIN is passed over, since it drops no row
		case "FROM", "UNION":
			clause = "FROM"
		case "ON":
			if clause == "FROM" {
				clause = "WHERE"
			}
		}
		var found string
		switch {
		case clause == "WHERE" || clause == "HAVING":
			found = clockAt(terms[i:])
		case clause == "SELECT" && begins(terms[i+1:], "AS", "payload"):
			found = skipsByClock(t)
		case clause == "FROM" && d[t.word] != "":
			text := d[t.word]
			delete(d, t.word)
			found = d.timeFilter(parseTerms(text))
		case clause == "FROM":
			found = d.timeFilter(t.inside)
		}
		if found != "" {
			return found
		}
	}
	return ""
}

// skipsByClock returns the clock in a condition of a CASE that can be NULL, or "". Postgres prints an ELSE NULL that was
// left out.
func skipsByClock(t term) string {
	if t.word != "CASE" || !contains(t.inside, "NULL") {
		return ""
	}
	inCondition := true
	for i, part := range t.inside {
		switch part.word {
		case "WHEN":
			inCondition = true
		case "THEN", "ELSE":
			inCondition = false
		}
		if clock := clockAt(t.inside[i:]); inCondition && clock != "" {
			return clock
		}
	}
	return ""
}

// clockAt returns the expression by which the first of the terms reads the clock, or "".
func clockAt(terms []term) string {
	first := terms[0]
	called := begins(terms[1:], "(")
	switch name := strings.TrimPrefix(first.word, "pg_catalog."); name {
	case "CURRENT_TIMESTAMP", "CURRENT_DATE", "CURRENT_TIME", "LOCALTIMESTAMP", "LOCALTIME":
		return name
	case "now", "clock_timestamp", "statement_timestamp", "transaction_timestamp", "timeofday":
		if called {
			return name + "()"
		}
	case "age":
		if called && !contains(terms[1].inside, ",") { // with one argument, it counts up to today
			return "age()"
		}
	}
	for i := range first.inside {
		if clock := clockAt(first.inside[i:]); clock != "" {
			return clock
		}
	}
	return ""
}

func begins(terms []term, words ...string) bool {
	return len(terms) >= len(words) && slices.EqualFunc(terms[:len(words)], words, func(t term, w string) bool { return t.word == w })
}

func contains(terms []term, word string) bool {
	return slices.ContainsFunc(terms, func(t term) bool { return t.word == word })
}
