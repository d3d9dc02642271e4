package sandbox

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Key is an API key that the sandbox accepts. Its prefix decides mode and kind: sk_live_, sk_test_, rk_live_, rk_test_.
// A temporary sandbox's key, rkcs_test_, may call everything in test mode.
type Key struct {
	Secret  string `json:"secret"`
	Account string `json:"account,omitempty"` // Defaults to DefaultAccount.
	// Allow lists the path prefixes that a restricted key (rk_…) may call. Secret keys may call everything.
	Allow []string `json:"allow,omitempty"`
}

// DefaultAccount is the account of keys that name none.
const DefaultAccount = "acct_weir"

func (k Key) live() bool { return strings.HasPrefix(k.Secret[len("sk_"):], "live_") }

func (k Key) validate() error {
	for _, prefix := range []string{"sk_live_", "sk_test_", "rk_live_", "rk_test_", "rkcs_test_"} {
		if strings.HasPrefix(k.Secret, prefix) && len(k.Secret) > len(prefix) {
			return nil
		}
	}
	return fmt.Errorf("need a prefix sk_live_, sk_test_, rk_live_, rk_test_ or rkcs_test_, and characters after it")
}

func (k Key) allows(path string) bool {
	if path == "/v1/invoiceitems" && k.allows("/v1/invoices") { // they share a permission
		return true
	}
	return !strings.HasPrefix(k.Secret, "rk_") || slices.ContainsFunc(k.Allow, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// bearer returns the request's key. As at Stripe, the header is Bearer, or Basic with the key as user name.
func bearer(r *http.Request) string {
	header := r.Header.Get("Authorization")
	if len(header) > 7 && strings.EqualFold(header[:7], "bearer ") {
		return strings.TrimSpace(header[7:])
	}
	user, _, _ := r.BasicAuth()
	return user
}

// redact returns a key as Stripe's messages show it: the prefix, asterisks, and the last four characters.
func redact(secret string) string {
	visible := len("sk_test_")
	if len(secret) <= visible+4 {
		visible = 0
	}
	tail := max(visible, len(secret)-4)
	return secret[:visible] + strings.Repeat("*", tail-visible) + secret[tail:]
}

// authenticate returns the account that a request is for: the key's, or the one in Stripe-Account. With session, the
// request has a session's token instead of a key.
func (s *Sandbox) authenticate(r *http.Request, session bool) (*account, *wire.Response) {
	secret := bearer(r)
	if secret == "" {
		return nil, refuseKey(http.StatusUnauthorized, "", "You did not provide an API key. You need to provide your API key in the "+
			"Authorization header, using Bearer auth (e.g. 'Authorization: Bearer YOUR_SECRET_KEY').")
	}
	if session {
		scope, refusal := s.sessions.Scope(secret, s.Now())
		if refusal != nil {
			return nil, refusal
		}
		return s.account(scope), nil
	}
	key, ok := s.keys[secret]
	if !ok {
		return nil, refuseKey(http.StatusUnauthorized, "", "Invalid API Key provided: %s", redact(secret))
	}
	if !key.allows(r.URL.Path) {
		code, hint := "", ""
		if name := permission(r); name != "" && s.cfg.Invoicing.PermissionCode {
			code, hint = "more_permissions_required", " It needs the permission '"+name+"'."
		} else if name != "" {
			hint = " It needs the permission 'rak_" + name + "'."
		}
		return nil, refuseKey(http.StatusForbidden, code, "The provided key '%s' does not have the required permissions for this endpoint.%s", redact(secret), hint)
	}
	scope := metering.Scope{Account: key.Account, Live: key.live()}
	if connected := r.Header.Get("Stripe-Account"); connected != "" && connected != scope.Account {
		if !s.connects(connected) {
			return nil, refuseKey(http.StatusForbidden, "account_invalid", "The provided key '%s' does not have access to account '%s' "+
				"(or that account does not exist). Application access may have been revoked.", redact(secret), connected)
		}
		scope.Account = connected
	}
	return s.account(scope), nil
}

func refuseKey(status int, code, format string, args ...any) *wire.Response {
	return wire.Refuse(status, "false", wire.Error{Type: wire.TypeInvalidRequest, Code: code, Message: fmt.Sprintf(format, args...)})
}

func (s *Sandbox) connects(account string) bool {
	if len(s.cfg.Connected) == 0 {
		return strings.HasPrefix(account, "acct_")
	}
	return slices.Contains(s.cfg.Connected, account)
}
