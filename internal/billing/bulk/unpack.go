package bulk

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// This file turns the bytes of a file into UTF-8 whose lines end in a line feed.

// headSize is how much of a text decides on its format and header.
const headSize = 64 << 10

// byteOrderMark may also stand further down, in files that were joined.
const byteOrderMark = "\xef\xbb\xbf"

// errEncoding marks text that can't be read in the given or default encoding.
var errEncoding = errors.New("is not valid UTF-8: save the file as UTF-8, or name the whole file's encoding, " +
	"as in --encoding windows-1252 for Excel's CSV")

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
	if tar := head[min(len(head), 257):]; bytes.HasPrefix(tar, []byte("ustar\x00")) || bytes.HasPrefix(tar, []byte("ustar  \x00")) {
		return nil, nil, inputError("the input is a tar archive: unpack it, and load each of its files")
	}
	if bytes.Contains(head[:min(len(head), 2)], []byte{0}) { // no text begins so
		return nil, nil, inputError("the input %w", errEncoding)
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

// decode converts a text to UTF-8. A byte order mark overrules charset, and is removed.
func decode(in io.Reader, charset string) (io.Reader, error) {
	from, err := htmlindex.Get(cmp.Or(charset, "utf-8"))
	if err != nil {
		return nil, inputError("--encoding %q: need a name such as utf-8, windows-1252, iso-8859-2 or shift_jis", charset)
	}
	if from == unicode.UTF8 {
		from = encoding.Nop // its decoder would replace bad bytes, and so make two names one
	}
	text, head, err := peek(in)
	decoder := unicode.BOMOverride(from.NewDecoder())
	if from != encoding.Nop || len(head) > 0 && head[0] >= 0xfe { // the mark of UTF-16
		decoder = keepsInvalid{decoder}
	}
	return transform.NewReader(text, decoder), err
}

// keepsInvalid turns the U+FFFD that a decoder writes for bad bytes into invalid UTF-8. Otherwise two ids could become one.
type keepsInvalid struct{ transform.Transformer }

func (k keepsInvalid) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = k.Transformer.Transform(dst, src, atEOF)
	copy(dst, bytes.ReplaceAll(dst[:nDst], []byte("\ufffd"), []byte("\xff\xff\xff")))
	return nDst, nSrc, err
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
