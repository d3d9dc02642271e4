package bulk

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// This file turns the bytes of a file into UTF-8 whose lines end in a line feed.

// headSize is how much of a text decides on its format and header.
const headSize = 64 << 10

const byteOrderMark = "\xef\xbb\xbf"

// peek returns in with a buffer, and its first bytes.
func peek(in io.Reader) (*bufio.Reader, []byte, error) {
	buffered := bufio.NewReaderSize(in, headSize)
	head, err := buffered.Peek(headSize)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return buffered, head, err
}

// unpack returns the text of a file, and its beginning, which is valid until the text is read.
func unpack(in io.Reader, charset string) (io.Reader, []byte, error) {
	in, err := decompress(in)
	if err != nil {
		return nil, nil, err
	}
	if in, err = decode(in, charset); err != nil {
		return nil, nil, err
	}
	text, head, err := peek(in)
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		text.Discard(len(byteOrderMark)) //nolint:errcheck // the bytes are in the buffer
		head = head[len(byteOrderMark):]
	}
	if end := bytes.IndexByte(head, '\r'); err == nil && end >= 0 && end < len(head)-1 && !bytes.Contains(head, []byte("\n")) {
		return peek(returns{text})
	}
	return text, head, err
}

// foreign lists formats that weir doesn't read, by their first bytes.
var foreign = []struct{ magic, advice string }{
	{"PK\x03\x04", "a ZIP archive or a workbook: unpack it, or save the sheet as CSV"},
	{"\xd0\xcf\x11\xe0", "an Excel workbook: save the sheet as CSV"},
	{"\xfd7zXZ\x00", "compressed with xz: pipe it through xz -dc"},
	{"\x04\x22\x4d\x18", "compressed with LZ4: pipe it through lz4 -dc"},
	{"PAR1", "Parquet: export it as CSV or NDJSON"},
	{"Obj\x01", "Avro: export it as CSV or NDJSON"},
	{"PGCOPY\n", "the binary format of COPY: use WITH (FORMAT csv, HEADER)"},
}

func decompress(raw io.Reader) (io.Reader, error) {
	in, head, err := peek(raw)
	switch {
	case err != nil:
		return nil, err
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return gzip.NewReader(in)
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")):
		return zstd.NewReader(in, zstd.WithDecoderConcurrency(1)) // starts no goroutine, so it needs no Close
	case bytes.HasPrefix(head, []byte("BZh")):
		return bzip2.NewReader(in), nil
	}
	for _, f := range foreign {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			return nil, inputError("the input is %s", f.advice)
		}
	}
	return in, nil
}

// decode converts a text to UTF-8. A byte order mark, or the zero bytes of UTF-16, overrule charset.
func decode(raw io.Reader, charset string) (io.Reader, error) {
	in, head, err := peek(raw)
	if err != nil {
		return nil, err
	}
	if tar := head[min(len(head), 257):]; bytes.HasPrefix(tar, []byte("ustar\x00")) || bytes.HasPrefix(tar, []byte("ustar  \x00")) {
		return nil, inputError("the input is a tar archive: unpack it, and load each of its files")
	}
	from := unicode.UTF8
	if charset != "" {
		if from, err = htmlindex.Get(charset); err != nil {
			return nil, inputError("--encoding %q: need a name such as utf-8, windows-1252, iso-8859-2 or shift_jis", charset)
		}
	}
	switch first := string(head[:min(len(head), 4)]) + "    "; {
	case first[:3] == byteOrderMark:
		from = unicode.UTF8
	case first[:4] == "\xff\xfe\x00\x00", first[:4] == "\x00\x00\xfe\xff":
		from = utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case first[:2] == "\xff\xfe", first[1] == 0 && first[3] == 0:
		from = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case first[:2] == "\xfe\xff", first[0] == 0 && first[2] == 0:
		from = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	if from == unicode.UTF8 {
		return in, nil // its decoder would replace bad bytes, and so hide them
	}
	return from.NewDecoder().Reader(in), nil
}

// singleByte returns the encoding with a name if it has one byte for each character, or nil.
func singleByte(name string) *charmap.Charmap {
	found, _ := htmlindex.Get(name) // decode reports a wrong name
	charset, _ := found.(*charmap.Charmap)
	return charset
}

// misdecoded returns an error if a cell that was decoded from charset is UTF-8 in the file. Other text hardly ever is.
func misdecoded(cells []cell, charset *charmap.Charmap) error {
	for _, c := range cells {
		if utf8.RuneCountInString(c.text) == len(c.text) {
			continue
		}
		// The decoder has replaced the bytes that charset lacks, and UTF-8 has them only within a character.
		raw, err := charset.NewEncoder().String(strings.ReplaceAll(c.text, "\ufffd", string(charset.DecodeByte(0xa0))))
		if err == nil && utf8.ValidString(raw) {
			return fmt.Errorf("%s is written in UTF-8, and would be read as %.40q: save all of the file in one encoding", c.name, c.text)
		}
	}
	return nil
}

// returns reads a text whose lines end in a carriage return alone, as Excel for Mac can save it.
type returns struct{ io.Reader }

func (r returns) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	for i, b := range p[:n] {
		if b == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}
