package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/config"
	"github.com/weir-relay/weir/internal/sanitize"
)

// The roles. Both may look and preview.
const (
	roleRead    = "read"
	roleOperate = "operate" // may confirm too
)

// user is who has sent a request.
type user struct {
	Name, Role string
	FormToken  string // what their forms must carry
	Session    bool   // they have signed in here, and can sign out
	bearer     bool   // no browser sends their credentials by itself, so they need no form token
}

func (u user) MayAct() bool { return u.Role == roleOperate }

func userOf(r *http.Request) user {
	u, _ := r.Context().Value(userKey{}).(user)
	return u
}

// mayAct returns an error unless the request is an operator's.
func mayAct(r *http.Request) error {
	if !userOf(r).MayAct() {
		return forbidden("Not done: acting needs the role operate.", "You can preview, and send the preview's address to somebody who may act.")
	}
	return nil
}

// signedIn passes on the requests of known users, and of their forms only those that the console has made for them.
func (c *Console) signedIn(next http.Handler) http.Handler {
	return c.handle(func(w http.ResponseWriter, r *http.Request) error {
		u, ok := c.identify(r)
		if !ok {
			c.askToSignIn(w, r)
			return nil
		}
		if !u.bearer {
			u.FormToken = c.formToken(w, r, u.Name)
		}
		r = r.WithContext(context.WithValue(r.Context(), userKey{}, u))
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			if err := r.ParseForm(); err != nil {
				return badRequest("The form can't be read: %v.", err)
			}
			if !u.bearer && !sameSecret(r.PostForm.Get("form"), u.FormToken) {
				return forbidden("Not done: the form isn't one of this session.", "Go back, load the page again, and try once more.")
			}
		}
		next.ServeHTTP(w, r)
		return nil
	})
}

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

func (c *Console) usersChanged(found config.Secret, err error) {
	if err != nil {
		c.log.Warn("the console's users have changed, but can't be used; the old ones stay in use", "error", err)
		return
	}
	c.log.Info("the console's users have changed, and are in use", "users", len(found.Users()))
}
