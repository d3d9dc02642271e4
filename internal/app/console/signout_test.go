package console

import (
	"io"
	"net/http"
	"testing"
)

// replica returns another console on the same database, which browsers reach under the same name.
func (s *site) replica(cookie string) *site {
	return siteOn(s.t, s.db.URL(), "").as("Cookie", cookie, "Host", s.server.Listener.Addr().String())
}

func (s *site) signOut() {
	s.t.Helper()
	s.send(http.MethodPost, "/signout", "form", s.get("/keys").formToken()).is(http.StatusSeeOther)
}

func TestSignOutEndsTheSessionEverywhere(t *testing.T) {
	s := newSite(t)
	cookie := s.session(operatorToken)
	otherBrowser := s.session(operatorToken)
	first, second := s.as("Cookie", cookie), s.replica(cookie)
	first.get("/operations.csv").is(http.StatusOK)
	second.get("/operations.csv").is(http.StatusOK)
	stream := first.open(http.MethodGet, "/events")
	defer stream.Body.Close()

	second.signOut()
	if _, err := io.Copy(io.Discard, stream.Body); err != nil { // it ends with the session
		t.Error(err)
	}
	restarted := s.replica(cookie)
	for _, console := range []*site{first, second, restarted} {
		for _, path := range []string{"/operations.csv", "/events", "/"} {
			console.get(path).is(http.StatusForbidden)
		}
	}
	s.replica(otherBrowser).get("/operations.csv").is(http.StatusOK)
}

// A console that can't write its sessions keeps them to itself, so that it can end them.
func TestSignOutWithoutTheTable(t *testing.T) {
	s := newSite(t)
	earlier := s.as("Cookie", s.session(operatorToken))
	s.db.Exec(t, `ALTER TABLE weir.sessions RENAME TO unreachable`)
	earlier.get("/operations.csv").is(http.StatusForbidden).has("session couldn't be checked")

	cookie := s.session(operatorToken)
	me := s.as("Cookie", cookie)
	me.get("/operations.csv").is(http.StatusOK)
	s.db.Exec(t, `ALTER TABLE weir.unreachable RENAME TO sessions`)
	s.replica(cookie).get("/operations.csv").is(http.StatusForbidden)
	me.signOut()
	me.get("/operations.csv").is(http.StatusForbidden)
	earlier.get("/operations.csv").is(http.StatusOK)
}
