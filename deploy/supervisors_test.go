package deploy

import (
	"regexp"
	"testing"
	"time"
)

// A relay that is killed during its stop leaves items that are sent again.
func TestSupervisorsWaitForAStop(t *testing.T) {
	seconds := func(path, before string) time.Duration {
		found := regexp.MustCompile(regexp.QuoteMeta(before) + `(\d+)s?\b`).FindSubmatch(read(t, path))
		if found == nil {
			t.Fatalf("%s has no seconds after %q", path, before)
		}
		d, _ := time.ParseDuration(string(found[1]) + "s")
		return d
	}
	need := 2*seconds("../docs/reference/settings.md", "`WEIR_RELAY_SHUTDOWN_GRACE` | `") + 10*time.Second
	for path, setting := range map[string]string{
		"../docker-compose.yml": "stop_grace_period: ",
		"systemd/weir.service":  "TimeoutStopSec=",
		"helm/weir/values.yaml": "terminationGracePeriodSeconds: ",
	} {
		if got := seconds(path, setting); got <= need {
			t.Errorf("%s waits for %v, and a stop may take %v", path, got, need)
		}
	}
}
