package webhook

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/weir-relay/weir/internal/base/redact"
)

func isRedirect(status int) bool { return status >= 300 && status < 400 }

// redirect is a response that sends a request elsewhere.
type redirect struct {
	status int
	from   *url.URL
	to     *url.URL // nil if the response names no valid address
}

func newRedirect(from *url.URL, status int, header http.Header) redirect {
	r := redirect{status: status, from: from}
	if location := header.Get("Location"); location != "" {
		r.to, _ = from.Parse(location)
	}
	return r
}

// target names the new address. Its path and query may be as secret as the URL's, so it only says how they differ.
func (r redirect) target() string {
	if r.to == nil {
		return "an address that it doesn't name"
	}
	shown := redact.Address(r.to)
	switch from, to := r.from.Path, r.to.Path; {
	case !r.keepsPath():
		return shown + " (another path: curl --head with the url shows it)"
	case from != "" && to == from+"/":
		return shown + " (the url's path with a slash at its end)"
	case to != "" && from == to+"/":
		return shown + " (the url's path without the slash at its end)"
	case r.to.RawQuery != r.from.RawQuery:
		return shown + " (the url's path with another query: curl --head with the url shows it)"
	}
	return shown + " (with the url's path)"
}

// keepsPath reports whether both addresses have the same path, but for a slash at its end.
func (r redirect) keepsPath() bool {
	return r.to != nil && strings.TrimSuffix(r.to.Path, "/") == strings.TrimSuffix(r.from.Path, "/")
}

// concernsAll reports whether the address has moved for every request. Otherwise the receiver may only be sending a
// request without credentials to its login page.
func (r redirect) concernsAll() bool {
	return r.keepsPath() || r.status == http.StatusMovedPermanently || r.status == http.StatusPermanentRedirect
}
