package bulk

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

func TestEncodings(t *testing.T) {
	const (
		table   = "tenant_key,meter,value,at\nMüller,m,1,1798120987\nMöller,m,2,1798120987\n"
		object  = `{"tenant_key": "Müller", "meter": "m", "value": 1, "at": 1798120987}`
		refused = `{"line": 2, "error": "", "input": "Müller,m,1,1798120987", "origin": {"delimiter": ",", "header": ["tenant_key", "meter", "value", "at"]}}`
		read    = "[Müller 1 2026-12-24T14:03:07Z"
	)
	invalid := errEncoding.Error()
	unmarked := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	for name, tt := range map[string]struct {
		text       string
		saved      encoding.Encoding
		flag, want string
	}{
		"UTF-8 with a mark":           {table, unicode.UTF8BOM, "", read},
		"UTF-16 with a mark":          {table, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "", read},
		"a mark overrules the flag":   {table, unicode.UTF8BOM, "windows-1252", read},
		"Excel's CSV with the flag":   {table, charmap.Windows1252, "windows-1252", read},
		"UTF-16 with the flag":        {table, unmarked, "utf-16be", read},
		"refused lines with the flag": {refused, unicode.UTF8, "windows-1252", read},

		"Excel's CSV":             {table, charmap.Windows1252, "", "line 2: tenant_key " + invalid},
		"bad bytes after mark":    {"\ufeff" + strings.Replace(table, "ü", "\xfc", 1), encoding.Nop, "", invalid},
		"bad bytes with the flag": {strings.Replace(table, "ü", "\x81", 1), encoding.Nop, "windows-1252", "line 2: tenant_key " + invalid},
		"half a pair in UTF-16":   {"\xff\xfem\x00e\x00t\x00e\x00r\x00,\x00\x00\xd8x\x00\n\x00", encoding.Nop, "", invalid},
		"bad bytes in a header":   {"meter,gr\xf6\xdfe\n", encoding.Nop, "", invalid},
		"bad bytes in JSON":       {object, charmap.Windows1252, "", invalid},
		"UTF-16 without a mark":   {table, unmarked, "", invalid},
		"UTF-32":                  {table, utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), "", invalid},
	} {
		input, err := tt.saved.NewEncoder().String(tt.text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := events(t, input, Dialect{Encoding: tt.flag}); !strings.Contains(fmt.Sprint(got, err), tt.want) {
			t.Errorf("%s: want %q, got %q, %v", name, tt.want, got, err)
		}
	}
}
