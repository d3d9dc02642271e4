package console

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
)

const sessionLength = 12 * time.Hour

// newSession returns the value of a session's cookie. The user's own token signs it, so it ends with that token. It holds
// only while sessions.Open has it.
func newSession(u config.User, until time.Time) string {
	claim := fmt.Sprintf("%d-%s", until.Unix(), rand.Text())
	return claim + "." + signature(u.Token.Reveal(), "session "+claim)
}

// bySession returns the user of an open session. After an error, nobody knows whether the user has signed out.
func (c *Console) bySession(r *http.Request) (u config.User, open bool, err error) {
	cookie := c.sentCookie(r)
	if u, open = c.signerOf(cookie); open { // strangers cause no query
		open, err = c.sessions.Has(r.Context(), cookie)
	}
	return u, open, err
}

// sentCookie returns the value of the console's cookie, or "".
func (c *Console) sentCookie(r *http.Request) string {
	cookie, err := r.Cookie(c.cookie(r, "").Name)
	if err != nil {
		return ""
	}
	return cookie.Value
}

// signerOf returns the user who has signed a cookie, unless it has expired.
func (c *Console) signerOf(cookie string) (config.User, bool) {
	claim, signed, _ := strings.Cut(cookie, ".")
	seconds, _, _ := strings.Cut(claim, "-")
	if until, err := strconv.ParseInt(seconds, 10, 64); err != nil || time.Now().Unix() >= until {
		return config.User{}, false
	}
	return c.findUser(func(u config.User) bool { return sameSecret(signed, signature(u.Token.Reveal(), "session "+claim)) })
}

// formToken returns a token that is bound to the browser's cookie. Who comes through a proxy, or with a password, gets a
// cookie for this alone.
func (c *Console) formToken(w http.ResponseWriter, r *http.Request, name string) string {
	cookie, err := r.Cookie(c.cookie(r, "").Name)
	if err != nil || cookie.Value == "" {
		cookie = c.cookie(r, rand.Text())
		http.SetCookie(w, cookie)
	}
	return signature(cookie.Value, "form "+name)
}

// cookie returns the console's cookie. Browsers share cookies among the ports and paths of a host, so its name has both.
func (c *Console) cookie(r *http.Request, value string) *http.Cookie {
	name := "weir" + strings.ReplaceAll(c.Settings.BasePath, "/", "_") + (&url.URL{Host: r.Host}).Port()
	cookie := &http.Cookie{Name: name, Value: value, Path: c.Settings.BasePath, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	if r.TLS != nil || c.proxied(r) && r.Header.Get("X-Forwarded-Proto") == "https" {
		cookie.Name, cookie.Path, cookie.Secure = "__Host-"+name, "/", true
	}
	return cookie
}

func signature(key, text string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil))
}

func sameSecret(a, b string) bool { return hmac.Equal([]byte(a), []byte(b)) }

// proxied reports whether a request comes from the proxy in the settings.
func (c *Console) proxied(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && c.Settings.Proxy.Contains(from.Addr())
}

func (c *Console) findUser(is func(config.User) bool) (config.User, bool) {
	users := c.users.Current().Users()
	if c.invitation != nil {
		users = append(users, c.invitation.user)
	}
	if i := slices.IndexFunc(users, is); i >= 0 {
		return users[i], true
	}
	return config.User{}, false
}
