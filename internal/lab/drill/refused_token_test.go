package drill

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A receiver that refuses weir's token raises one alert. This incident is short enough to run for each change.
func TestRefusedTokenPages(t *testing.T) {
	pgtest.Long(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("needs prometheus: apt-get install prometheus")
	}
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	}))
	t.Cleanup(receiver.Close)
	d := &deployment{t: t, program: buildProgram(t), dir: t.TempDir(), began: time.Now()}
	d.write("weir.yaml", fmt.Sprintf(messageSettings, receiver.URL))
	d.install(eventsSQL)
	d.startRelay(0)
	d.startRelay(1)
	d.startPrometheus()

	d.exec(owner, `INSERT INTO events (tenant) SELECT generate_series(1, 8)`)
	d.awaitAlert("WeirPage", "page", "delayed.cant_send, in the lane hooks")
}
