package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// identify finds out who has sent a request: by the proxy's word, by a token, or by a session. It returns an error
// if the session can't be looked up.
func (c *Console) identify(r *http.Request) (web.User, bool, error) {
	if names := r.Header.Values(c.Settings.Proxy.UserHeader); len(names) > 0 && c.proxied(r) {
		// With two, the proxy has added its header to one of the client's.
		return c.proxyUser(r, names[0]), len(names) == 1 && names[0] != "", nil
	}
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		if known, ok := c.byToken(token); ok {
			return web.User{Name: known.Name, Role: known.Role, Bearer: true}, true, nil
		}
	}
	if name, token, ok := r.BasicAuth(); ok {
		if known, ok := c.byToken(token); ok && known.Name == name {
			return web.User{Name: known.Name, Role: known.Role}, true, nil
		}
	}
	known, ok, err := c.bySession(r)
	return web.User{Name: known.Name, Role: known.Role, Session: true}, ok, err
}

func (c *Console) proxyUser(r *http.Request, name string) web.User {
	proxy := c.Settings.Proxy
	u := web.User{Name: sanitize.Truncate(sanitize.Line(name), 200), Role: web.RoleRead}
	if slices.Contains(proxy.Operators, name) && !strings.HasPrefix(name, "group:") {
		u.Role = web.RoleOperate
	}
	for group := range strings.SplitSeq(strings.Join(r.Header.Values(proxy.GroupsHeader), ","), ",") {
		if slices.Contains(proxy.Operators, "group:"+strings.TrimSpace(group)) {
			u.Role = web.RoleOperate
		}
	}
	return u
}

func (c *Console) byToken(token string) (config.User, bool) {
	return c.findUser(func(u config.User) bool { return sameSecret(token, u.Token.Reveal()) })
}

func (c *Console) usersChanged(found config.Secret, err error) {
	if err != nil {
		c.Log.Warn("the console's users have changed, but the new list can't be used; the old list stays in use", "error", err)
		return
	}
	c.Log.Info("the console's users have changed, and are in use", "users", len(found.Users()))
}
