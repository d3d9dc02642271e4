package console

import (
	"crypto/rand"
	"sync"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/web"
)

// invitation signs in whoever has started the console, by codes that work once: an address stays in a browser's history.
type invitation struct {
	user config.User
	show func(code string)

	mu   sync.Mutex
	code string
}

// Invite calls show with a path that signs in once, as the operator name, and with the next one whenever that was used.
// Call it before the console serves.
func (c *Console) Invite(name string, show func(path string)) {
	c.invitation = &invitation{
		user: config.User{Name: name, Role: web.RoleOperate, Token: config.Secret(rand.Text())},
		show: func(code string) { show(c.Link("/signin", "code", code)) },
		code: rand.Text(),
	}
	c.invitation.show(c.invitation.code)
}

func (i *invitation) redeem(code string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !sameSecret(code, i.code) {
		return false
	}
	i.code = rand.Text()
	i.show(i.code)
	return true
}
