package config

import (
	"strings"
	"testing"
)

func TestConsole(t *testing.T) {
	const token = "0123456789abcdef0123456789abcdef"
	const ada = "USERS=ada operate " + token
	for name, tt := range map[string]struct {
		env  []string
		want string // part of the error; "": none
	}{
		"loopback":          {[]string{"LISTEN=127.0.0.1:1"}, ""},
		"in the open":       {[]string{"LISTEN=:1", ada}, "set http.console.certificate_file and key_file"},
		"with TLS":          {[]string{"LISTEN=:1", ada, "CERTIFICATE_FILE=c", "KEY_FILE=k"}, ""},
		"without a key":     {[]string{"CERTIFICATE_FILE=c"}, "need each other"},
		"behind a proxy":    {[]string{"LISTEN=:1", "PROXY_ADDRESSES=10.0.0.0/8, ::1", "PROXY_USER_HEADER=X"}, ""},
		"for nobody":        {[]string{"LISTEN=:1", "PROXY_ADDRESSES=10.0.0.1"}, "http.console.users: is missing"},
		"anybody's header":  {[]string{"PROXY_USER_HEADER=X"}, "http.console.proxy.addresses: is missing"},
		"anybody's network": {[]string{"PROXY_USER_HEADER=X", "PROXY_ADDRESSES=0.0.0.0/0"}, "covers all addresses"},
		"a proxy's name":    {[]string{"PROXY_ADDRESSES=proxy"}, "is not an IP address"},
		"the same address":  {[]string{"LISTEN=127.0.0.1:9464"}, "an address of its own"},
		"short token":       {[]string{ada + "\nbob read short"}, "line 2 is not a user"},
		"unknown role":      {[]string{"USERS=ada admin " + token}, "line 1 is not a user"},
		"shared token":      {[]string{ada + "\nbob read " + token}, "the same token"},
		"both":              {[]string{ada, "USERS_FILE=f"}, "keep one of them"},
		"another host":      {[]string{"BASE_PATH=//evil/"}, "is not a path"},
		"can't be hidden":   {[]string{"REDACT=email,customer"}, "customer can't be hidden"},
	} {
		var env []string
		for _, pair := range tt.env {
			env = append(env, "WEIR_HTTP_CONSOLE_"+pair)
		}
		c, err := Load(Sources{Types: types, Env: env})
		if (err == nil) != (tt.want == "") || err != nil && (!strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), token)) {
			t.Errorf("%s: want %q and no token, got %v", name, tt.want, err)
		}
		for _, s := range c.Settings() {
			if strings.Contains(s.Value, token) {
				t.Errorf("%s: %s shows the token", name, s.Path)
			}
		}
	}
}
