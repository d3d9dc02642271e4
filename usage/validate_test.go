package usage

import (
	"cmp"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Validate refuses what the schema refuses, and nothing else.
func TestValidateIsTheSchemas(t *testing.T) {
	db := pgtest.Migrated(t)
	var events []Event
	with := func(set func(*Event)) {
		e := Event{TenantKey: "t", Meter: "m"}
		set(&e)
		events = append(events, e)
	}
	for _, text := range []string{"", "a", strings.Repeat("a", 100), strings.Repeat("é", 50) + "a", strings.Repeat("a", 255), strings.Repeat("é", 128), "a\x00b", "a\xffb", " \u200b\n"} {
		with(func(e *Event) { e.TenantKey = text })
		with(func(e *Event) { e.Meter = text })
		with(func(e *Event) { e.Key = text })
		with(func(e *Event) { e.ID = text })
		with(func(e *Event) { e.ID, e.Source = "b", text })
		if utf8.ValidString(text) { // encoding/json would replace the others
			with(func(e *Event) { e.Dimensions = map[string]string{text: "v"} })
			with(func(e *Event) { e.Dimensions = map[string]string{"k": text} })
		}
	}
	nines, zeros := strings.Repeat("9", 30), strings.Repeat("0", 20)
	for _, value := range []string{"0", "-0", "+5", ".5", "5.", ".", "-", "+", "1e5", "1E+5", "1e-20", "1e-21", "1.5e-19", "1.5e-20", "1e29", "1e30", "0e99", "0.1e30", "0.1e31",
		nines, nines + "9", "-" + nines + "." + zeros, "0." + zeros + "1", "1." + zeros + "0",
		nines + "." + nines, nines + "." + nines[:20] + "4", "1e-9999", "0." + strings.Repeat("1", 16384), "00000000000" + nines, "1e", "1e5.5", "1 000", "1,5", "NaN", "Infinity", "-inf", "1e99999", "٣", "1\x00"} {
		with(func(e *Event) { e.Value = value })
	}
	for _, at := range []time.Time{earliest, latest, earliest.Add(-1), latest.Add(-1), time.Unix(0, 0), time.Date(12000, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(-5, 1, 1, 0, 0, 0, 0, time.UTC)} {
		with(func(e *Event) { e.At = at })
	}
	for _, fill := range []string{"x", "é", "\n", "\x01", `"`, "/", "\u2028", "<"} {
		for n := 90; n <= 800; n++ {
			if size := quoted(strings.Repeat(fill, n)); size > 775 && size < 800 {
				with(func(e *Event) { e.Dimensions = map[string]string{"k": strings.Repeat(fill, n)} })
				with(func(e *Event) { e.Dimensions = map[string]string{"k": strings.Repeat(fill, n), "l": ""} })
			}
		}
	}
	if (Event{TenantKey: "t", Meter: "m", Dimensions: map[string]string{"k": "\xff"}}).Validate() == nil {
		t.Error("dimensions may hold invalid UTF-8")
	}
	refused := 0
	for _, e := range events {
		valid := e.Validate()
		err := within(t, db.Pool(), func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), `SELECT weir.record_usage($1, $2, $3::text::numeric, $4, $5, $6, $7, $8)`,
				e.TenantKey, e.Meter, cmp.Or(e.Value, "1"), given(e.ID), given(e.At), given(e.Dimensions), given(e.Key), e.Source)
			return err
		})
		if (valid == nil) != (err == nil) {
			t.Errorf("%+.200v: Validate says %v, Postgres %v", e, valid, err)
		}
		if valid != nil {
			refused++
		}
	}
	if refused < 50 || refused > len(events)-50 {
		t.Errorf("%d of %d events are refused: the test needs many of both", refused, len(events))
	}
}

// given is a value, or NULL for the zero one.
func given(value any) any {
	if reflect.ValueOf(value).IsZero() {
		return nil
	}
	return value
}

func TestEventFromJSON(t *testing.T) {
	for text, want := range map[string]any{ // the event, or part of the error
		`{"tenant_key":"t","meter":"m"}`:                                  Event{TenantKey: "t", Meter: "m"},
		`{"tenant_key":"t","meter":"m","value":0.10000000000000000001}`:   Event{TenantKey: "t", Meter: "m", Value: "0.10000000000000000001"},
		`{"tenant_key":"t","meter":"m","value":"1.50","event_id":"a"}`:    Event{TenantKey: "t", Meter: "m", Value: "1.50", ID: "a"},
		`{"at":"2026-03-01T01:00:00+01:00","key":"k","source":"s"}`:       Event{At: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), Key: "k", Source: "s"},
		`{"dimensions":{"region":"eu","gpus":8,"spot":true,"zero":"01"}}`: Event{Dimensions: map[string]string{"region": "eu", "gpus": "8", "spot": "true", "zero": "01"}},
		`{"dimensions":{"size":1.0}}`:                                     `dimensions has "size", which is 1.0: write it as a string`,
		`{"dimensions":{"size":null}}`:                                    `write it as a string`,
		`{"dimensions":[]}`:                                               `dimensions is not an object`,
		`{"tenat_key":"t"}`:                                               `tenat_key is not a known key`,
		`{"key":null,"at":null}`:                                          Event{},
		`{"value":null}`:                                                  Event{Value: Null},
		`{"value":""}`:                                                    `value is empty`,
		`{"value":"1","VALUE":"2"}`:                                       `the key "VALUE" is not a known key`,
		`{"value":"1","value":"2"}`:                                       `value is there twice`,
		`{"event_id":"\ud83d"}`:                                           `invalid surrogate pair`,
		"{\"event_id\":\"\xe9\"}":                                         `invalid UTF-8`,
		`{"value":[1]}`:                                                   Event{Value: "[1]"}, // which Validate refuses
		`{"at":"yesterday"}`:                                              `at is "yesterday": write it as in 2026-03-01T14:03:07Z`,
		`{"at":""}`:                                                       `at is "": write it as in 2026-03-01T14:03:07Z`,
		`{"at":"0001-01-01T00:00:00Z"}`:                                   `at is "0001-01-01T00:00:00Z": write it as in 2026-03-01T14:03:07Z`,
		`{"at":7}`:                                                        `at is a number: need a string`,
	} {
		var got Event
		err := json.Unmarshal([]byte(text), &got)
		got.At = got.At.UTC()
		if problem, ok := want.(string); ok {
			if err == nil || !strings.Contains(err.Error(), problem) {
				t.Errorf("%s: want %s, got %v", text, problem, err)
			}
		} else if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: want %+v, got %+v, %v", text, want, got, err)
		}
	}
}
