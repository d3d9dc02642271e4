package redact

import (
	"io"
	"strings"
	"testing"
)

// Everything that commands print and listeners answer goes this way.
func BenchmarkDataWriter(b *testing.B) {
	for name, text := range map[string]string{"one word": strings.Repeat("x", 100000), "words": strings.Repeat(`{"customer": "cus_1", "v": 17}, `, 3000), "list": strings.Repeat(`{"id":7,"state":"quarantined","payload":{"customer":"cus_1","value":17}}`+"\n", 1400)} {
		b.Run(name, func(b *testing.B) {
			s := &Secrets{}
			w := s.DataWriter(io.Discard)
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				io.WriteString(w, text+"\n") //nolint:errcheck // it never fails
			}
		})
	}
}
