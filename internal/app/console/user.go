package console

import "net/http"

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

type userKey struct{}

func userOf(r *http.Request) user {
	u, _ := r.Context().Value(userKey{}).(user)
	return u
}

// errMayNotAct is returned if somebody with the role read tries to act.
var errMayNotAct = forbidden("Not done: acting needs the role operate.",
	"You can preview, and send the preview's address to somebody who may act.")
