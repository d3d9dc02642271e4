package config

import (
	"strings"
	"testing"
)

func TestIngest(t *testing.T) {
	const token = "0123456789abcdef0123456789abcdef"
	for name, tt := range map[string]struct {
		env  []string
		want string // part of the error; "": none
	}{
		"off":              {nil, ""},
		"one token":        {[]string{"LISTEN=:1", "TOKEN=" + token}, ""},
		"two tokens":       {[]string{"LISTEN=:1", "TOKEN=" + token + "\n" + token + "0\n"}, ""},
		"no token":         {[]string{"LISTEN=:1"}, "usage.ingest.token: is missing"},
		"short token":      {[]string{"LISTEN=:1", "TOKEN=" + token + "\nshort"}, "line 2 is not a token"},
		"limited":          {[]string{"LISTEN=:1", "TOKEN=" + token + " tenants=acme,globex"}, ""},
		"limited to none":  {[]string{"LISTEN=:1", "TOKEN=" + token + " tenants="}, "line 1 is not a token"},
		"space":            {[]string{"LISTEN=:1", "TOKEN=" + token + " " + token}, "line 1 is not a token"},
		"both":             {[]string{"LISTEN=:1", "TOKEN=" + token, "TOKEN_FILE=f"}, "keep one of them"},
		"no address":       {[]string{"LISTEN=here", "TOKEN=" + token}, "is not an address"},
		"the same address": {[]string{"LISTEN=127.0.0.1:9464", "TOKEN=" + token}, "use an address of its own"},
		"no room":          {[]string{"MAX_BODY=16MiB"}, "usage.ingest.max_held: is less than max_body"},
		"no events":        {[]string{"MAX_EVENTS=0"}, "usage.ingest.max_events: 0"},
	} {
		var env []string
		for _, pair := range tt.env {
			env = append(env, "WEIR_USAGE_INGEST_"+pair)
		}
		c, err := Load(Sources{Types: types, Env: env})
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: want %q, got %v", name, tt.want, err)
		}
		if err != nil && strings.Contains(err.Error(), token) {
			t.Errorf("%s: the error has the token: %v", name, err)
		}
		for _, s := range c.Settings() {
			if strings.Contains(s.Value, token) {
				t.Errorf("%s: %s shows the token", name, s.Path)
			}
		}
	}
}
