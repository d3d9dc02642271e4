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

	"github.com/weir-relay/weir/outbox"
)

// reading is what a reader makes of an input: the lines of the good records, and what is wrong with the others.
func reading(t testing.TB, r Reader[outbox.Item], err error) (good []int, bad map[int]string) {
	t.Helper()
	bad = map[int]string{}
	for {
		var rec Record[outbox.Item]
		if err == nil {
			rec, err = r.Next()
		}
		switch {
		case errors.Is(err, io.EOF):
			return good, bad
		case err != nil:
			t.Fatal(err)
		case rec.Err != nil:
			bad[rec.Line] = rec.Err.Error()
		default:
			good = append(good, rec.Line)
		}
	}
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
		"quote never closed":    {"a,1\nb,\"2\nc,3\nd,4\n", []int{2}, map[int]string{3: "isn't closed: the quote that it opens takes everything up to line 5"}},
		"quote closed by next":  {"a,\"1\nb,2\nc,\"3\"\nd,4\n", []int{5}, map[int]string{2: "up to line 4"}},
		"quote in a field":      {"a\"b,1\nc,2\n", []int{3}, map[int]string{2: "is not CSV"}},
		"text behind a quote":   {"\"a\"b,\"1\nc,2\n", []int{3}, map[int]string{2: "is not CSV"}},
		"long line":             {"a,1\nb," + long + "\nc,3\n", []int{2, 4}, map[int]string{3: "is longer than 4.0 MiB"}},
		"long field in quotes":  {"b,\"" + long + "\n\"\nc,3\n", []int{4}, map[int]string{2: "is longer than 4.0 MiB: the quote that it opens takes everything up to line 3"}},
		"long and never closed": {"a,1\n\"" + strings.Repeat("x,y\n", maxRecord/2), []int{2}, map[int]string{3: "up to line 2097154"}},
		"many fields":           {strings.Repeat(",", maxRecord/2) + "\na,1\n", []int{3}, map[int]string{2: "has more than 1000 columns"}},
		"line ends":             {"a,\"x\r\ny\"\r\n\r\nb,2\r\nc,3", []int{2, 5, 6}, nil},
		"lines within quotes":   {"a,\"1\n\n\"\"2\"\"\n\"\nb,2\n", []int{2, 6}, nil},
		"bytes":                 {"a,\xff\nb,2\n", []int{3}, map[int]string{2: "payload.a is not valid UTF-8"}},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := NewCSV(strings.NewReader("subject_ref,payload.a\n"+tt.input), ",", Items)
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
		"UTF-16":          {"\xff\xfem\x00o\x00", "UTF-16"},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			_, err := NewCSV(strings.NewReader(tt.header), ",", Items)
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
		r, err := NewCSV(strings.NewReader(input), comma, Items)
		if good, bad := reading(t, r, err); !slices.Equal(good, []int{2}) || len(bad) > 0 {
			t.Errorf("%q: good %v, bad %v", comma, good, bad)
		}
	}
}

// endless is a line of many bytes, without holding them.
type endless struct{ left int }

func (e *endless) Read(p []byte) (int, error) {
	if e.left == 0 {
		return 0, io.EOF
	}
	n := min(len(p), e.left)
	for i := range n {
		p[i] = 'x'
	}
	e.left -= n
	return n, nil
}

func TestLongLinesTakeNoMemory(t *testing.T) {
	for format, begin := range map[string]string{"ndjson": `{"x":"`, "csv": "subject_ref,payload.a\na,\""} {
		const size = 1 << 30
		last := map[string]string{"ndjson": "\n{}\n", "csv": "\"\nb,2\n"}[format]
		open := func(in io.Reader) (Reader[outbox.Item], error) { return NewNDJSON(in, Items) }
		if format == "csv" {
			open = func(in io.Reader) (Reader[outbox.Item], error) { return NewCSV(in, ",", Items) }
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r, err := open(io.MultiReader(strings.NewReader(begin), &endless{size}, strings.NewReader(last)))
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
	f.Add([]byte(`{"tenant_key":"t1","subject_ref":"a","payload":{"customer":"cus_1","value":"1"}}`))
	f.Add([]byte("{}\n\r\n[]"))
	f.Fuzz(func(t *testing.T, input []byte) {
		r, err := NewNDJSON(strings.NewReader(string(input)), Items)
		for err == nil {
			_, err = r.Next()
		}
	})
}

// A record ends where encoding/csv says that it does, also a bad one.
func FuzzCSV(f *testing.F) {
	f.Add("mode,payload.a\ntest,1\n\"x")
	f.Add("a\"b,\"c\n\"d\"e,\"f\n\"g\"\"\n\",h\r\n")
	f.Add("a¦\"b¦\n\"¢¦\n")
	f.Fuzz(func(t *testing.T, input string) {
		for _, comma := range []string{",", "¦"} {
			if r, err := NewCSV(strings.NewReader(input), comma, Items); err == nil {
				reading(t, r, err)
			}
			s, err := split(strings.NewReader(input), &quotes{comma: comma})
			if err != nil {
				return
			}
			mine := &csvReader[outbox.Item]{in: s, comma: []rune(comma)[0], buffer: newBuffer()}
			theirs := csv.NewReader(strings.NewReader(strings.TrimPrefix(input, "\xef\xbb\xbf")))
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
