package config

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func withOrderKey(value string) string {
	return "lanes: {events: {type: 'null'}}\nsubscriptions:\n  a:\n    table: public.outbox\n    order_key: " + value +
		"\n    order_by: id # it rises\n    after_move: delete\n    items: {events: {}}\n"
}

// The refusal shows a line that gives the whole SQL.
func TestTruncatedSQLIsRefused(t *testing.T) {
	for written, meant := range map[string]string{
		`payload #>> '{order,id}'`:           `payload #>> '{order,id}'`,
		`payload #>>'{a}'  # the order's id`: `payload #>>'{a}'`,
		`payload#>'{é}' #>> path`:            `payload#>'{é}' #>> path`,
		`payload #- ARRAY['a']`:              `payload #- ARRAY['a']`,
		`"Payload" #>> '{a}'`:                `"Payload" #>> '{a}'`,
		`&key payload #> '{a}'`:              `payload #> '{a}'`,
		`id || ' #1'`:                        `id || ' #1'`,
		`(flags # 4)`:                        `(flags # 4)`,
		"payload\n      #>> '{a}'":           `payload #>> '{a}'`,
		"\n      payload\n      #>> '{a}'":   `payload #>> '{a}'`,
		"id ||\n      payload\t#>> '{a}'":    `id || payload #>> '{a}'`,
	} {
		text := withOrderKey(written)
		windows, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
		for _, file := range []string{text, windows} {
			if _, err := load(t, file); err == nil || !strings.HasSuffix(err.Error(), "order_key: "+strconv.Quote(meant)) {
				t.Errorf("%s: got %v", written, err)
			}
		}
		if c, err := load(t, withOrderKey(strconv.Quote(meant))); err != nil || c.Subscriptions["a"].OrderKey != meant {
			t.Errorf("%s in quotes: %v", meant, err)
		}
	}
}

func TestCommentsAfterSQLStayLegal(t *testing.T) {
	for _, written := range []string{
		`id # the order's id`, `id #no space`, `id #- see below`, `id #-> a key`, `id #--- x`, `id #=====`, `id ## x`, `id #`,
		`id #>>> check`, `id # was payload #>> '{id}'`, `payload#>>'{a}' # fine`, `"payload #>> '{a}'" # fine`,
		"id\n    #> a quotation", "|\n      payload #>> '{a}'", `id || E'\'' # it's fine`, `id || '(' # :)`,
	} {
		if _, err := load(t, withOrderKey(written)); err != nil {
			t.Errorf("%s: %v", written, err)
		}
	}
}

func TestSQLThatBreaksYAMLGetsAHint(t *testing.T) {
	for _, text := range []string{withOrderKey(`'order:' || id`), "subscriptions: {a: {key: payload #>> '{a}'}}\n"} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), "double quotes") {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// A new setting that the reference describes as SQL needs the tag.
func TestEverySQLSettingIsChecked(t *testing.T) {
	settings := regexp.MustCompile("(?m)^\\| `(\\S+)` .*\\| SQL ").FindAllStringSubmatch(reference, -1)
	if len(settings) < 20 {
		t.Fatalf("the reference has only %d such settings", len(settings))
	}
	for _, found := range settings {
		var text strings.Builder
		for depth, key := range strings.Split(found[1], ".") {
			text.WriteString("\n" + strings.Repeat(" ", depth) + strings.Trim(key, "<>") + ":")
		}
		if _, err := load(t, text.String()+" data #>> '{a}'"); err == nil || !strings.Contains(err.Error(), `"data #>> '{a}'"`) {
			t.Errorf("%s: got %v", found[1], err)
		}
	}
}

func TestUserWithoutItsQuotesIsWarnedOf(t *testing.T) {
	c, err := load(t, withOrderKey(`'user'`))
	if err != nil || !strings.Contains(strings.Join(c.Warnings(), "\n"), `write "'user'"`) {
		t.Errorf("got %q, %v", c.Warnings(), err)
	}
}
