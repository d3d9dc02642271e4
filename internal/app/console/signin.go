package console

import (
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

type signInForm struct {
	Title, Next    string
	Invited, Wrong bool
}

func (c *Console) signInView(status int, form signInForm) *frame {
	form.Invited = c.invitation != nil
	return &frame{View: &web.View{Template: "signin", Title: "Sign in", Status: status, Data: form}}
}

// askToSignIn answers a request of somebody unknown. lookup is why their session couldn't be looked up, or nil.
func (c *Console) askToSignIn(w http.ResponseWriter, r *http.Request, lookup error) {
	form := signInForm{Title: "Sign in to see this page.", Next: r.URL.RequestURI()}
	if r.Method == http.MethodPost {
		form = signInForm{Title: "Your session has ended. Nothing was done."}
		if from, err := url.Parse(r.Referer()); err == nil {
			form.Next = "/" + strings.TrimPrefix(from.RequestURI(), c.Settings.BasePath)
		}
	}
	if lookup != nil {
		c.Log.Warn("a session of the console can't be looked up", "error", pgerr.Text(lookup))
		form.Title = "Your session couldn't be checked in the database, so nothing was done. Try again, or sign in to see the error."
	}
	down := lookup != nil && isUnreachable(lookup) && r.Method == http.MethodGet
	if down && r.Header.Get("Accept") == eventStream {
		sayUnreachable(w)
		return
	}
	if down {
		form.Title = "weir's database can't be reached. Nothing is lost by that. Wait on this page, or sign in to see the error."
	}
	if r.Method == http.MethodPost || r.Header.Get("Authorization") != "" {
		c.logRefusal(r, "The request has no session and no known token.")
	}
	f := c.signInView(http.StatusForbidden, form)
	f.Down = down // the page then loads itself again
	if r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		// A browser keeps its cookie back when it follows the link in an alert. It sends it with the next request.
		f.Forward = c.Link("/signin", "next", form.Next)
	}
	c.render(w, r, f)
}

func (c *Console) signInPage(w http.ResponseWriter, r *http.Request) {
	code, next := r.FormValue("code"), r.FormValue("next")
	_, known, _ := c.identify(r) // a new session needs no database
	switch {
	case known:
		c.Redirect(w, r, inside(next))
	case code == "":
		c.render(w, r, c.signInView(http.StatusOK, signInForm{Title: "Sign in to weir.", Next: next}))
	case c.invitation != nil && c.invitation.redeem(code):
		c.beginSession(w, r, c.invitation.user, next)
	default:
		c.logRefusal(r, "The code in the sign-in address is wrong, or was used before.")
		form := signInForm{Title: "This address is wrong, or has been used. It works only once."}
		c.render(w, r, c.signInView(http.StatusForbidden, form))
	}
}

func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	next := r.PostFormValue("next")
	if u, ok := c.byToken(strings.TrimSpace(r.PostFormValue("token"))); ok {
		c.beginSession(w, r, u, next)
		return
	}
	c.logRefusal(r, "No user has the token that was entered.")
	c.render(w, r, c.signInView(http.StatusForbidden, signInForm{Title: "You aren't signed in.", Next: next, Wrong: true}))
}

func (c *Console) beginSession(w http.ResponseWriter, r *http.Request, u config.User, next string) {
	c.Log.Info("signed in to the console", "user", u.Name, "role", u.Role, "from", r.RemoteAddr)
	until := time.Now().Add(sessionLength)
	cookie := newSession(u, until)
	invited := c.invitation != nil && u == c.invitation.user // no other process knows this user
	if invited || c.sessions.Share(r.Context(), cookie, until) != nil {
		cookie = newSession(u, until) // the first one may be stored after all
		c.sessions.Keep(cookie, until)
	}
	http.SetCookie(w, c.cookie(r, cookie))
	c.Redirect(w, r, inside(next))
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request) error {
	if _, signed := c.door.signerOf(c.sentCookie(r)); signed {
		if err := c.door.sessions.End(r.Context(), c.sentCookie(r)); err != nil {
			return web.NotDone("You are still signed in. Try again, or have your token changed.", err)
		}
	}
	cookie := c.cookie(r, "")
	cookie.MaxAge = -1
	http.SetCookie(w, cookie)
	c.Front.Redirect(w, r, "/signin")
	return nil
}

// inside returns a path of this console, whatever a stranger has written as next.
func inside(next string) string {
	u, err := url.Parse(next)
	if err != nil {
		return "/"
	}
	return (&url.URL{Path: path.Clean("/" + u.Path), RawQuery: u.Query().Encode()}).RequestURI()
}
