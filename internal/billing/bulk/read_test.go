package bulk

import (
	"encoding/csv"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

func open[T any](t testing.TB, kind Kind[T], input string, d Dialect) (*File[T], error) {
	return Open(t.Context(), kind, io.NewSectionReader(strings.NewReader(input), 0, int64(len(input))), "-", d)
}

// reading returns the lines of the good records of a file, and what is wrong with the others.
func reading(t testing.TB, f *File[outbox.Item], err error) (good []int, bad map[int]string) {
	t.Helper()
	bad = map[int]string{}
	if err == nil {
		err = f.each(t.Context(), io.Discard, func(r Record[outbox.Item]) error {
			if r.Err != nil {
				bad[r.Line] = r.Err.Error()
			} else {
				good = append(good, r.Line)
			}
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return good, bad
}

// Whatever a record holds, it is reported with its line, and those around it are read.
func TestCSVRecords(t *testing.T) {
	long := strings.Repeat("y", maxRecord)
	for name, tt := range map[string]struct {
		input string // behind the header subject_ref,payload.a
		good  []int
		bad   map[int]string
	}{
		"quote at the end":      {"a,1\n\"", []int{2}, map[int]string{3: "has a quote that isn't closed"}},
		"quote never closed":    {"a,1\nb,\"2\nc,3\nd,4\n", []int{2}, map[int]string{3: "isn't closed: its quoted field runs on to line 5"}},
		"quote closed by next":  {"a,\"1\nb,2\nc,\"3\"\nd,4\n", []int{5}, map[int]string{2: "on to line 4"}},
		"quote in a field":      {"a\"b,1\nc,2\n", []int{3}, map[int]string{2: "is not CSV"}},
		"text behind a quote":   {"\"a\"b,\"1\nc,2\n", []int{3}, map[int]string{2: "is not CSV"}},
		"long line":             {"a,1\nb," + long + "\nc,3\n", []int{2, 4}, map[int]string{3: "is longer than 4.0 MiB"}},
		"long field in quotes":  {"b,\"" + long + "\n\"\nc,3\n", []int{4}, map[int]string{2: "is longer than 4.0 MiB: its quoted field runs on to line 3"}},
		"long and never closed": {"a,1\n\"" + strings.Repeat("x,y\n", maxRecord/2), []int{2}, map[int]string{3: "on to line 2097154"}},
		"many fields":           {strings.Repeat(",", maxRecord/2) + "\na,1\n", []int{3}, map[int]string{2: "has more than 1000 columns"}},
		"line ends":             {"a,\"x\r\ny\"\r\n\r\nb,2\r\nc,3", []int{2, 5, 6}, nil},
		"lines within quotes":   {"a,\"1\n\n\"\"2\"\"\n\"\nb,2\n", []int{2, 6}, nil},
		"bytes":                 {"a,\xff\nb,2\n", []int{3}, map[int]string{2: "payload.a is not valid UTF-8"}},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := open(t, Items, "subject_ref,payload.a\n"+tt.input, Dialect{Encoding: "utf-8"})
			good, bad := reading(t, r, err)
			if !slices.Equal(good, tt.good) || len(bad) != len(tt.bad) {
				t.Errorf("good %v, bad %v", good, bad)
			}
			for line, want := range tt.bad {
				if !strings.Contains(bad[line], want) {
					t.Errorf("line %d: want %q, got %q", line, want, bad[line])
				}
			}
		})
	}
}

func TestHeadersAreBounded(t *testing.T) {
	for name, tt := range map[string]struct{ header, want string }{
		"many columns":    {strings.Repeat("payload.x,", maxRecord/20), "more than 1000 columns"},
		"distinct":        {manyColumns(200_000), "more than 1000 columns"},
		"one long column": {strings.Repeat("x", maxRecord/2), "2097152 bytes long"},
		"too long":        {strings.Repeat("x", maxRecord+1), "is longer than 4.0 MiB"},
		"quote":           {"\"subject_ref\nmode\n", "isn't closed"},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			_, err := open(t, Items, tt.header, Dialect{Format: "csv"})
			if err == nil || !strings.Contains(err.Error(), tt.want) || len(err.Error()) > 1000 {
				t.Errorf("want %q in a short error, got %.300v", tt.want, err)
			}
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("took %v", took)
			}
		})
	}
}

func manyColumns(n int) string {
	var b strings.Builder
	for i := range n {
		b.WriteString("payload.")
		for ; i > 0; i /= 26 {
			b.WriteByte(byte('a' + i%26))
		}
		b.WriteByte(',')
	}
	return b.String()
}

// What spreadsheets write: a mark, quoted names, another delimiter.
func TestCSVOfSpreadsheets(t *testing.T) {
	for _, comma := range []string{",", ";", "\t", "¦"} {
		input := "\xef\xbb\xbf" + strings.ReplaceAll("\"subject_ref\",\"payload.a\"\r\n\"a, ¢\",\"1;2\"\r\n", "\",\"", "\""+comma+"\"")
		r, err := open(t, Items, input, Dialect{Delimiter: comma})
		if good, bad := reading(t, r, err); !slices.Equal(good, []int{2}) || len(bad) > 0 {
			t.Errorf("%q: good %v, bad %v", comma, good, bad)
		}
	}
}

// endless is a text with a long run of x in its middle, without holding it.
type endless struct {
	begin, end string
	size       int64
}

func (e endless) ReadAt(p []byte, at int64) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	if at < int64(len(e.begin)) {
		copy(p, e.begin[at:])
	}
	if tail := e.size - int64(len(e.end)) - at; tail < int64(len(p)) {
		copy(p[max(tail, 0):], e.end[max(-tail, 0):])
	}
	return len(p), nil
}

func TestLongLinesTakeNoMemory(t *testing.T) {
	pgtest.Long(t)
	size := effort.Pick[int64](1<<27, 1<<29)
	for format, text := range map[string]endless{"ndjson": {`{"x":"`, "\n{}\n", size}, "csv": {"subject_ref,payload.a\na,\"", "\"\nb,2\n", size}} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r, err := Open(t.Context(), Items, io.NewSectionReader(text, 0, size), "-", Dialect{})
		good, bad := reading(t, r, err)
		runtime.ReadMemStats(&after)
		if len(good) != 1 || len(bad) != 1 {
			t.Errorf("%s: good %v, bad %v", format, good, bad)
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > 64<<20 {
			t.Errorf("%s: took %d MB", format, took>>20)
		}
	}
}

func FuzzLines(f *testing.F) {
	f.Add(`{"tenant_key":"t1","subject_ref":"a","payload":{"customer":"cus_1","value":"1"}}`)
	f.Add("{}\n\r\n[]")
	f.Add("meter;value;at\nm;1.234,5;Thu Dec 24 14:03:07 CET 2026")
	f.Add(`{"line":2,"input":"a,b","origin":{"delimiter":",","header":["mode","source"]}}`)
	f.Fuzz(func(t *testing.T, input string) {
		if r, err := open(t, Items, input, Dialect{}); err == nil {
			reading(t, r, err)
		}
		open(t, Events, input, Dialect{}) //nolint:errcheck // it must not panic
	})
}

// A record ends where encoding/csv says that it does, also a bad one.
func FuzzCSV(f *testing.F) {
	f.Add("mode,payload.a\ntest,1\n\"x")
	f.Add("a\"b,\"c\n\"d\"e,\"f\n\"g\"\"\n\",h\r\n")
	f.Add("a¦\"b¦\n\"¢¦\n")
	f.Fuzz(func(t *testing.T, input string) {
		for _, comma := range []string{",", "¦"} {
			if r, err := open(t, Items, input, Dialect{Delimiter: comma}); err == nil {
				reading(t, r, err)
			}
			mine := newCSV(strings.NewReader(input), comma, false)
			theirs := csv.NewReader(strings.NewReader(input))
			theirs.Comma, theirs.FieldsPerRecord = mine.comma, -1
			for {
				p, got, err := mine.read()
				want, wantErr := theirs.Read()
				if errors.Is(wantErr, io.EOF) && p.from == 0 {
					break
				}
				if (err == nil) != (wantErr == nil) || !slices.Equal(got, want) && err == nil || p.from == 0 {
					t.Fatalf("%q by %s: got %q, %v, want %q, %v", input, comma, got, err, want, wantErr)
				}
			}
		}
	})
}
