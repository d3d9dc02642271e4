package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// identify finds out who has sent a request: by the proxy's word, by a token, or by a session.
func (c *Console) identify(r *http.Request) (user, bool) {
	if names := r.Header.Values(c.settings.Proxy.UserHeader); len(names) > 0 && c.proxied(r) {
		// With two, the proxy has added its header to one of the client's.
		return c.proxyUser(r, names[0]), len(names) == 1 && names[0] != ""
	}
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		if known, ok := c.byToken(token); ok {
			return user{Name: known.Name, Role: known.Role, bearer: true}, true
		}
	}
	if name, token, ok := r.BasicAuth(); ok {
		if known, ok := c.byToken(token); ok && known.Name == name {
			return user{Name: known.Name, Role: known.Role}, true
		}
	}
	known, ok := c.bySession(r)
	return user{Name: known.Name, Role: known.Role, Session: true}, ok
}

func (c *Console) proxyUser(r *http.Request, name string) user {
	proxy := c.settings.Proxy
	u := user{Name: sanitize.Truncate(sanitize.Line(name), 200), Role: roleRead}
	if slices.Contains(proxy.Operators, name) && !strings.HasPrefix(name, "group:") {
		u.Role = roleOperate
	}
	for group := range strings.SplitSeq(strings.Join(r.Header.Values(proxy.GroupsHeader), ","), ",") {
		if slices.Contains(proxy.Operators, "group:"+strings.TrimSpace(group)) {
			u.Role = roleOperate
		}
	}
	return u
}

func (c *Console) byToken(token string) (config.User, bool) {
	return c.findUser(func(u config.User) bool { return sameSecret(token, u.Token.Reveal()) })
}

func (c *Console) usersChanged(found config.Secret, err error) {
	if err != nil {
		c.log.Warn("the console's users have changed, but can't be used; the old ones stay in use", "error", err)
		return
	}
	c.log.Info("the console's users have changed, and are in use", "users", len(found.Users()))
}
