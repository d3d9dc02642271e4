package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// A secret in a file is read anew, at most once a second; what is no key, or one of the other mode, changes nothing
// and is told once.
func TestRotating(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	put := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		put("rk_live_aaaaaaaaaaaaaaaa")
		c, err := load(t, "", "WEIR_STRIPE_KEY_FILE="+file)
		if err != nil {
			t.Fatal(err)
		}
		var told []string
		err = c.Open("stripe", func(name string, found Secret, err error) {
			if err != nil {
				told = append(told, err.Error())
			} else {
				told = append(told, found.String())
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := account(c, "stripe").New(exporter.Lane{}); err != nil {
			t.Fatal(err)
		}
		key := account(c, "stripe").Key
		for _, step := range []struct {
			text, want, told string
			mode             os.FileMode
		}{
			{"rk_live_aaaaaaaaaaaaaaaa", "rk_live_aaaaaaaaaaaaaaaa", "", 0o600},
			{"rk_live_bbbbbbbbbbbbbbbb\n", "rk_live_bbbbbbbbbbbbbbbb", "rk_live_…bbbb", 0o600},
			{"rk_live_eeeeeeeeeeeeeeee", "rk_live_bbbbbbbbbbbbbbbb", "others may write to", 0o602},
			{"", "rk_live_bbbbbbbbbbbbbbbb", "is empty", 0o600},
			{"rk_test_cccccccccccccccc", "rk_live_bbbbbbbbbbbbbbbb", "another mode", 0o600},
			{"rk_live_dddddddddddddddd", "rk_live_dddddddddddddddd", "rk_live_…dddd", 0o600},
		} {
			before := key.Reveal()
			put(step.text)
			if err := os.Chmod(file, step.mode); err != nil {
				t.Fatal(err)
			}
			if got := key.Reveal(); got != before {
				t.Errorf("%q is read within the second", step.text)
			}
			told = nil
			for range 3 {
				time.Sleep(lookAgain) // synctest's clock
				if got := key.Reveal(); got != step.want {
					t.Errorf("%q: got %s, want %s", step.text, got, step.want)
				}
			}
			if got := strings.Join(told, "; "); !strings.Contains(got, step.told) || len(told) > 1 || step.told == "" && got != "" {
				t.Errorf("%q: told %q, want %q once", step.text, got, step.told)
			}
		}
	})
}
