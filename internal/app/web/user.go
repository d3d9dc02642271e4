package web

import (
	"net/http"
)

// The roles. Both may look and preview.
const (
	RoleRead    = "read"
	RoleOperate = "operate" // may confirm too
)

// User is who has sent a request.
type User struct {
	Name, Role string
	FormToken  string // what their forms must carry
	Session    bool   // they have signed in here, and can sign out
	Bearer     bool   // no browser sends their credentials by itself, so they need no form token
}

// MayAct reports whether the user may confirm.
func (u User) MayAct() bool { return u.Role == RoleOperate }

// UserKey is the key of the User in a request's context.
type UserKey struct{}

// UserOf returns who has sent a request.
func UserOf(r *http.Request) User {
	u, _ := r.Context().Value(UserKey{}).(User)
	return u
}

// ErrMayNotAct is returned if somebody with the role read tries to act.
var ErrMayNotAct = Forbidden("Not done: acting needs the role operate.",
	"Your role can only read and preview. Send the preview's address to somebody who has the role operate.")

// Masks reports whether the request's user may not see all of a payload.
func (c *Site) Masks(r *http.Request) bool {
	return len(c.Settings.Redact) > 0 && !UserOf(r).MayAct()
}

// MaskedValue stands for what a user may not see.
const MaskedValue = "(hidden)"
