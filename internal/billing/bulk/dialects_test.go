package bulk

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/usage"
)

// events returns each record of an input as a text: the event, or what is wrong with it.
func events(t *testing.T, input string, d Dialect) (all []string, err error) {
	f, err := open(t, Events, input, d)
	if err != nil {
		return nil, err
	}
	err = f.each(t.Context(), io.Discard, func(r Record[usage.Event]) error {
		if r.Err != nil {
			all = append(all, fmt.Sprintf("line %d: %v", r.Line, r.Err))
		} else {
			all = append(all, describe(r.Item))
		}
		return nil
	})
	return all, err
}

func describe(e usage.Event) string {
	return strings.TrimSpace(fmt.Sprint(e.TenantKey, " ", e.Value, " ", e.At.UTC().Format(time.RFC3339Nano), " ", e.Dimensions["region"], " ", e.ID))
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// The same events in any dialect give the same records, or a Doubt. With the flags that describe the dialect, they
// always give the same records.
func TestRandomDialects(t *testing.T) {
	pgtest.Long(t)
	const seeds = 500
	doubts := 0
	for seed := range uint64(seeds) {
		input, flags, want := randomFile(t, rand.New(rand.NewPCG(seed, 0)))
		got, err := events(t, input, Dialect{})
		if errors.As(err, new(Doubt)) && strings.Contains(err.Error(), " --") {
			doubts++
		} else if err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: %q\n got %q, %v\nwant %q", seed, input, got, err, want)
		}
		if got, err := events(t, input, flags); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d with %+v: %q\n got %q, %v\nwant %q", seed, flags, input, got, err, want)
		}
	}
	if doubts == 0 || doubts > seeds/2 {
		t.Errorf("%d of %d files were doubted: want some, and fewer than half", doubts, seeds)
	}
}

func randomFile(t *testing.T, r *rand.Rand) (input string, flags Dialect, want []string) {
	delimiter := oneOf(r, ',', ';', '\t', '|', 0) // 0: JSON
	point, group, null := ".", oneOf(r, "", "", ",", "'"), ""
	flags.Decimal = "point"
	if delimiter != 0 && r.IntN(2) == 0 {
		point, group, flags.Decimal = ",", oneOf(r, "", " ", "\u00a0"), "comma"
		if delimiter != ',' { // 1.734 between commas has a decimal point
			group = oneOf(r, group, ".")
		}
	}
	if delimiter != 0 && r.IntN(8) == 0 {
		null = oneOf(r, "NULL", `\N`, "None")
		flags.Null = []string{null}
	}
	flags.Zone, flags.DateOrder = oneOf(r, "UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"), "dmy"
	zone, err := time.LoadLocation(flags.Zone)
	if err != nil {
		t.Fatal(err)
	}
	layout := oneOf(r, time.RFC3339, time.RFC1123Z, time.RubyDate, "2006-01-02 15:04:05.000000-07:00", "2006-01-02 15:04:05 -0700 MST",
		"20060102T150405Z0700", "Mon Jan 02 2006 15:04:05 GMT-0700 (MST)", "02/Jan/2006:15:04:05 -0700", "02/01/2006 15:04:05 Z07:00",
		"1/2/2006 3:04:05 PM -07:00", time.DateTime, "02.01.2006 15:04:05", time.UnixDate, "seconds", "milliseconds")
	if strings.HasPrefix(layout, "1/") {
		flags.DateOrder = "mdy"
	}
	spell := oneOf(r, strings.ToLower, strings.ToUpper, func(s string) string { return strings.ReplaceAll(s, "_", " ") + " " })
	table := [][]string{{spell("tenant_key"), spell("meter"), spell("value"), spell("at"), "dimensions.region", spell("event_id")}}
	for i := range 1 + r.IntN(5) {
		whole, decimals := fmt.Sprint(r.IntN(oneOf(r, 10, 1000, 100_000, 100_000_000))), oneOf(r, "", "", "5", "25", "734", "0625")
		e := usage.Event{TenantKey: oneOf(r, "acme", "Müller GmbH", `a "b", c; d|e`), Value: strings.TrimSuffix(whole+"."+decimals, "."),
			At:         time.Date(2026, oneOf(r, time.January, time.July), 1, 0, 0, r.IntN(28*86400), 0, time.UTC),
			Dimensions: map[string]string{"region": oneOf(r, "", "eu")}, ID: oneOf(r, "", fmt.Sprint(1000+i))}
		want = append(want, describe(e))
		for at := len(whole) - 3; at > 0; at -= 3 {
			whole = whole[:at] + group + whole[at:]
		}
		at := e.At.In(zone).Format(layout)
		if unit, ok := map[string]int64{"seconds": 1, "milliseconds": 1000}[layout]; ok {
			at = fmt.Sprint(e.At.Unix() * unit)
		}
		line := []string{e.TenantKey, "tokens", strings.TrimSuffix(whole+point+decimals, point), at, e.Dimensions["region"], e.ID}
		for i := range line {
			if line[i] == "" {
				line[i] = null
			}
		}
		table = append(table, line)
	}
	order := r.Perm(len(table[0]))
	for _, line := range table {
		for i, cell := range slices.Clone(line) {
			line[order[i]] = cell
		}
	}
	text := asJSON(r, table)
	if delimiter != 0 {
		text = asCSV(r, table, delimiter)
	}
	text = strings.ReplaceAll(text, "\n", oneOf(r, "\n", "\r\n", "\r"))
	charset := oneOf[encoding.Encoding](r, unicode.UTF8, unicode.UTF8, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM))
	if delimiter != 0 && r.IntN(8) == 0 {
		charset, flags.Encoding = charmap.Windows1252, "windows-1252"
	}
	if text, err = charset.NewEncoder().String(text); err != nil {
		t.Fatal(err)
	}
	return oneOf(r, strings.Clone, strings.Clone, gzipped, zstded)(text), flags, want
}

func asCSV(r *rand.Rand, table [][]string, delimiter rune) string {
	empty := make([]string, len(table[0]))
	if r.IntN(3) == 0 {
		table = slices.Insert(table, 1+r.IntN(len(table)), oneOf(r, empty, table[0]))
	}
	var b strings.Builder
	w := csv.NewWriter(&b)
	w.Comma = delimiter
	w.WriteAll(append(oneOf(r, nil, nil, [][]string{{"Usage, in all; by meter"}, empty}), table...)) //nolint:errcheck // to memory
	return strings.TrimSuffix(b.String(), oneOf(r, "", "\n"))
}

func asJSON(r *rand.Rand, table [][]string) string {
	var objects []string
	indented := r.IntN(2) == 0
	for _, line := range table[1:] {
		object := map[string]string{}
		for i, cell := range line {
			object[table[0][i]] = cell
		}
		text, _ := json.Marshal(object)
		if indented {
			text, _ = json.MarshalIndent(object, "", " ")
		}
		objects = append(objects, string(text))
	}
	return oneOf(r, strings.Join(objects, "\n"), "["+strings.Join(objects, ",")+"]", "[\n"+strings.Join(objects, ",\n")+"\n]\n")
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, text) //nolint:errcheck // to memory
	w.Close()
	return b.String()
}

var zstdWriter, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))

func zstded(text string) string { return string(zstdWriter.EncodeAll([]byte(text), nil)) }

func TestTimes(t *testing.T) {
	for _, at := range []string{
		"2026-12-24 14:03:07+00", "2026-12-24 14:03:07 UTC", "2026-12-24 14:03:07.000000 UTC", "2026-12-24 19:33:07+05:30", "2026-12-24t14:03:07z",
		"2026-12-24 06:03:07.000 -0800", "2026-12-24 14:03:07.000 Z", "2026-12-24T15:03:07+0100", "2026-12-24T15:03:07+01", "2026-12-24 15:03:07 CET",
		"2026-12-24 15:03:07 Europe/Berlin", "2026-12-24T15:03:07+01:00[Europe/Berlin]", "2026-12-24 15:03:07 UTC+1", "2026-12-24 14:03:07,000+00:00",
		"2026-12-24 14:03:07.0000000 +00:00", "2026-12-24 14:03:07 +0000 UTC", "Thu, 24 Dec 2026 14:03:07 GMT", "Thu Dec 24 09:03:07 EST 2026",
		"Thu Dec 24 14:03:07 2026 +0000", "24-DEC-26 02.03.07.000000 PM +00:00", "December 24, 2026, 2:03:07 pm UTC", "12/24/2026 14:03:07 +00",
		"24.12.2026 15:03:07 MEZ", "1798120987", "1798120987000", "1798120987.0", "1798120987000000000", "2026/12/24 14:03:07Z",
	} {
		got, err := events(t, "tenant_key\tat\na\t"+at, Dialect{})
		if want := "a  2026-12-24T14:03:07Z"; err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got %q, %v", at, got, err)
		}
	}
}

// Events share the maps of equal dimensions, and only those.
func TestDimensionSets(t *testing.T) {
	var input, want []string
	for range 2 {
		for dimensions, region := range map[string]string{`"dimensions.region":"eu"`: "eu", `"dimensions.regio":"neu"`: "", `"dimensions.region":""`: "",
			`"dimensions":{"region":"us"}`: "us", `"dimensions":{"region":7,"a":"b"}`: "7", `"dimensions":null`: ""} {
			input = append(input, `{"tenant_key":"a","at":1798120987,`+dimensions+"}")
			want = append(want, strings.TrimSpace("a  2026-12-24T14:03:07Z "+region))
		}
	}
	if got, err := events(t, strings.Join(input, "\n"), Dialect{}); err != nil || !slices.Equal(got, want) {
		t.Errorf("want %q, got %q, %v", want, got, err)
	}
}

func TestPaddedColumns(t *testing.T) {
	got, err := events(t, "tenant_key, value, at, event_id\na, 2, 1798120987, x", Dialect{})
	if want := "a 2 2026-12-24T14:03:07Z  x"; err != nil || !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestClearInputs(t *testing.T) {
	const at = " 2026-12-24T14:03:07Z"
	for name, tt := range map[string]struct {
		input string
		flags Dialect
		want  []string
	}{
		"JSON between tabs": {"tenant_key\tat\tdimensions\na\t1798120987\t{\"region\": \"eu\"}", Dialect{}, []string{"a " + at + " eu"}},
		"text of COPY": {"tenant_key\tat\tdimensions\tevent_id\n" + `"A\\b` + "\t1798120987\t" + `{"region": "e\\"u"}` + "\t\\N", Dialect{Format: "copy"},
			[]string{`"A\b ` + at + ` e"u`}},
		"dimension in capitals": {"TENANT_KEY,AT,DIMENSIONS.REGION\na,1798120987,eu", Dialect{}, []string{"a " + at + " eu"}},
		"Stripe's bulk upload": {`{"identifier":"x","event_name":"m","timestamp":1798120987,"payload":{"value":100,"stripe_customer_id":"a"}}`,
			Dialect{Columns: []string{"identifier=event_id", "event_name=meter", "timestamp=at", "payload.value=value", "payload.stripe_customer_id=tenant_key"}},
			[]string{"a 100" + at + "  x"}},
		"Lago's events": {`{"event":{"external_subscription_id":"a","code":"m","timestamp":"1798120987.5","properties":{"gb":"1.5","region":"eu"}}}`,
			Dialect{Columns: []string{"event.external_subscription_id=tenant_key", "event.code=meter", "event.timestamp=at",
				"event.properties=dimensions", "event.properties.gb=value"}},
			[]string{"a 1.5 2026-12-24T14:03:07.5Z eu"}},
		"paths in a cell": {"tenant_key,at,Body\n" + `a,1798120987,"{""ok"":1,""usage"":{""in"":3,""out"":4}}"` + "\n" + `b,1798120987,"{""ok"":0}"`,
			Dialect{Meters: []string{"i=body.usage.in", "o=body.usage.out"}, Where: []string{"body.ok=1"}},
			[]string{"a 3" + at, "a 4" + at}},
		"year first":         {"tenant_key,at\na,26/12/24 14:03:07Z", Dialect{DateOrder: "ymd"}, []string{"a " + at}},
		"year last":          {"tenant_key,at\na,12/24/26 14:03:07Z\nb,12/1/26 0:00Z", Dialect{}, []string{"a " + at, "b  2026-12-01T00:00:00Z"}},
		"header in capitals": {"tenant_key,at\nTENANT KEY,AT\na,1798120987", Dialect{}, []string{"a " + at}},
		"meter without values": {`{"tenant_key":"a","meter":"m","at":1798120987}` + "\n" + `{"tenant_key":"b","meter":"n","value":2,"at":1798120987}`, Dialect{},
			[]string{"a " + at, "b 2" + at}},
	} {
		if got, err := events(t, tt.input, tt.flags); err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: want %q, got %q, %v", name, tt.want, got, err)
		}
	}
}

// What can be read in two ways, or in none, is never taken for one of them.
func TestUnclearInputs(t *testing.T) {
	const head = "tenant_key,value,at,event_id\n"
	for name, tt := range map[string]struct {
		input string
		flags Dialect
		want  string
	}{
		"point between semicolons": {"meter;value\nm;1.734", Dialect{}, "--decimal comma"},
		"comma between commas":     {"meter,value\nm,\"1,734\"", Dialect{}, "--decimal comma"},
		"one slip":                 {"meter,value\nm,1.734\nm,\"1,5\"", Dialect{}, `would read "1.734" in line 2`},
		"both signs":               {"meter;value\nm;1.5\nm;1,5", Dialect{}, `line 3: "1,5" has a decimal comma, but "1.5" in line 2`},
		"point against the flag":   {"meter;value\nm;1.5", Dialect{Decimal: "comma"}, "line 2: value is \"1.5\": need a number with a decimal comma"},
		"day or month":             {head + "a,1,01/02/2026 10:00Z,", Dialect{}, "--date-order dmy"},
		"CST":                      {head + "a,1,2026-01-02 10:00 CST,", Dialect{}, "CST doesn't name one time zone"},
		"CST in Berlin":            {head + "a,1,2026-01-02 10:00 CST,", Dialect{Zone: "Europe/Berlin"}, "never showed"},
		"clocks go back":           {head + "a,1,2026-10-25 02:30,", Dialect{Zone: "Europe/Berlin"}, "showed twice"},
		"clocks go forward":        {head + "a,1,2026-03-29 02:30,", Dialect{Zone: "Europe/Berlin"}, "never showed"},
		"a day":                    {head + "a,1,2026-12-24,", Dialect{}, "names no time zone"},
		"a day and an hour":        {head + "a,1,2026122414,", Dialect{}, "line 2: at is"},
		"Excel's serial day":       {head + "a,1,46380.585,", Dialect{}, "line 2: at is"},
		"rounded id":               {head + "a,1,1798120987,1.23457E+15", Dialect{}, "a spreadsheet has rounded"},
		"space around an id":       {head + "a,1,1798120987, x", Dialect{}, "with a space around it"},
		"marker in a dimension":    {"meter,dimensions.region\nm,NA", Dialect{}, "--null NA;"},
		"nested keys":              {`{"payload":{"value":1,"id":"a"}}`, Dialect{}, `"payload.value", "payload.id"`},
		"path that no line has":    {`{"p":{"value":5}}`, Dialect{Columns: []string{"p.valeu=value"}, Ignore: []string{"p"}}, "correct the path"},
		"path that a line lacks":   {`{"p":{"n":5}}` + "\n" + `{"p":null}`, Dialect{Columns: []string{"p.n=value"}}, "line 2: value is missing"},
		"path in broken JSON":      {"meter,p\nm,{5", Dialect{Columns: []string{"p.n=value"}}, "line 2: p: is not one JSON object"},
		"other column":             {"meter,at,note\n", Dialect{}, `--ignore note`},
		"column without a name":    {",meter,at\n0,m,1798120987", Dialect{}, "--ignore '#1'"},
		"data above the header":    {"m,1\nmeter,value\nm,2", Dialect{}, "--header-line 2"},
		"array that is cut off":    {"[\n{\"meter\":\"m\"},\n{\"meter\":\"m\"}", Dialect{}, "can't be read beyond line 3"},
		"line in an array":         {"[\n{\"meter\":\"m\"},\n\n{\"x\":\n1}]", Dialect{}, `line 4: the key "x"`},
		"gzip that is cut off":     {gzipped(head + "a,1,1798120987,\n")[:40], Dialect{}, "cut off"},
		"missing value":            {`{"meter":"m"}` + "\n" + `{"meter":"m","value":9}`, Dialect{}, "line 1: value is missing"},
		"stray quotes":             {"meter,value,key\nm,5,\"x\nm,6,y\nm,7,z\"", Dialect{}, "line 2: has a quoted field that runs on to line 4"},
		"second header":            {"meter,value,key\nm,5,7\nmeter,key,value\nm,7,5", Dialect{}, "line 3 is a header with other columns"},
		"backslash between tabs":   {"tenant_key\tvalue\nA\\\\b\t1", Dialect{}, "--format copy"},
		"year or day":              {head + "a,1,26/12/24 10:00Z,", Dialect{}, "--date-order ymd"},
		"PST":                      {head + "a,1,2026-01-02 10:00 PST,", Dialect{}, "--zone America/Los_Angeles"},
		"list under a key":         {`{"data": [{"meter":"m"}]}`, Dialect{}, `the key "data" holds a list of objects: if these are the events`},
		"rounded value":            {head + "a,1.23457E+11,1798120987,", Dialect{}, "a spreadsheet has rounded"},
		"exact values":             {head + "a,1.5E+3,1798120987,\nb,1e6,1798120987,\nc,1.23456789012E+11,1798120987,", Dialect{}, "[a 1.5E+3 2026-12-24T14:03:07Z b 1e6 2026-12-24T14:03:07Z c 1.23456789012E+11 "},
		"tar":                      {gzipped("a.csv" + strings.Repeat("\x00", 252) + "ustar  \x00"), Dialect{}, "a tar archive"},
		"workbook":                 {"PK\x03\x04", Dialect{}, "save the sheet as CSV"},
	} {
		if got, err := events(t, tt.input, tt.flags); !strings.Contains(fmt.Sprint(got, err), tt.want) {
			t.Errorf("%s: want %q, got %q, %v", name, tt.want, got, err)
		}
	}
}
