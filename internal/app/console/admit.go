package console

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/web"
)

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// ServeHTTP serves a request, unless it went round the proxy, or another site has made a browser send it.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("Content-Security-Policy", policy)
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Referrer-Policy", "same-origin")
	header.Set("X-Content-Type-Options", "nosniff")
	if err := c.admit(r); err != nil {
		c.fail(w, r, &frame{}, err)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	c.handler.ServeHTTP(w, r)
}

func (c *Console) admit(r *http.Request) error {
	if len(c.Settings.Proxy.Addresses) > 0 && !c.proxied(r) {
		return web.Forbidden("The request didn't come through the console's proxy.", "It came from %s. If that is the proxy, list it in http.console.proxy.addresses.", r.RemoteAddr)
	}
	// A stranger can point a name of their own at the console (DNS rebinding), but no address.
	name := strings.ToLower((&url.URL{Host: r.Host}).Hostname())
	listed := slices.ContainsFunc(c.Settings.Hosts, func(host string) bool { return strings.EqualFold(host, name) })
	if _, err := netip.ParseAddr(name); err != nil && name != "localhost" && !listed {
		return web.Forbidden("The console doesn't accept this host name.",
			"If the console should answer at %s, list that name in http.console.hosts.", name)
	}
	if new(http.CrossOriginProtection).Check(r) != nil {
		return web.Forbidden("Not done: the request didn't come from this console.", "Its origin was %q. Open the console itself, and try again there.", r.Header.Get("Origin"))
	}
	return nil
}

// signedIn passes on the requests of known users, and of their forms only those that the console has made for them.
func (c *Console) signedIn(next http.Handler) http.Handler {
	return c.handle(func(w http.ResponseWriter, r *http.Request) error {
		u, ok, err := c.identify(r)
		if !ok {
			c.askToSignIn(w, r, err)
			return nil
		}
		if !u.Bearer {
			u.FormToken = c.formToken(w, r, u.Name)
		}
		r = r.WithContext(context.WithValue(r.Context(), web.UserKey{}, u))
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			if err := r.ParseForm(); err != nil {
				return web.BadRequest("The form can't be read: %v.", err)
			}
			if !u.Bearer && !sameSecret(r.PostForm.Get("form"), u.FormToken) {
				return web.Forbidden("Not done: the form doesn't belong to your current session.",
					"Go back, load the page again, and try once more.")
			}
		}
		next.ServeHTTP(w, r)
		return nil
	})
}
