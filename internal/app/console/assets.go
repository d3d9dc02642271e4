package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

var (
	//go:embed assets/weir.css
	styleSheet string
	//go:embed assets/weir.svg
	favicon string
	//go:embed assets/htmx.min.js
	htmxScript string
	//go:embed assets/weir.js
	pageScript string
)

// asset is a file that pages load. Its address changes with its content, so browsers keep it for good.
type asset struct {
	name, contentType string
	plain, compressed []byte
}

var assets = sync.OnceValue(func() map[string]asset {
	all := map[string]asset{}
	add := func(name, contentType, text string) {
		plain := []byte(text)
		all[name] = asset{fmt.Sprintf("%s.%.6x", name, sha256.Sum256(plain)), contentType, plain, compress(plain)}
	}
	add("weir.css", "text/css; charset=utf-8", styleSheet)
	add("weir.svg", "image/svg+xml", favicon)
	add("weir.js", "text/javascript; charset=utf-8", htmxScript+";\n"+pageScript)
	return all
})

func serveAsset(w http.ResponseWriter, r *http.Request) {
	asked := r.PathValue("name")
	a, ok := assets()[asked[:max(0, strings.LastIndexByte(asked, '.'))]]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if asked == a.name { // during a rollout, the page may come from another version
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	w.Header().Set("Content-Type", a.contentType)
	body := a.plain
	if useGzip(w, r) {
		body = a.compressed
	}
	w.Write(body) //nolint:errcheck // the client has gone
}

// useGzip reports whether the client takes a compressed body, and if so announces one.
func useGzip(w http.ResponseWriter, r *http.Request) bool {
	w.Header().Set("Vary", "Accept-Encoding")
	if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		return false
	}
	w.Header().Set("Content-Encoding", "gzip")
	return true
}

func compress(plain []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	z.Write(plain) //nolint:errcheck // a buffer doesn't fail
	z.Close()
	return out.Bytes()
}
