package daemon

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// The log says once that an incident began and once that it ended, whether a part or the health check notices it.
func TestIncidentIsLoggedOnce(t *testing.T) {
	levels := map[string]problem.Severity{"note": problem.Note, "warn": problem.Warning, "fail": problem.Page}
	for story, want := range map[string]string{
		"pause note warn fail resume fail none": "pause resume",
		"warn fail note warn none":              "found gone",
		"note warn none":                        "found found gone",
		"pause warn none warn none":             "pause gone found gone",
		"pause warn wait warn resume none":      "pause resume",
		"pause warn resume wait warn warn none": "pause resume found gone",
		"pause wait warn":                       "pause found",
		"elsewhere warn":                        "elsewhere found",
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			onlyMessage := func(_ []string, a slog.Attr) slog.Attr {
				if a.Key != slog.MessageKey {
					return slog.Attr{}
				}
				return slog.String(a.Key, strings.TrimPrefix(a.Value.String(), "problem "))
			}
			history := &logHistory{}
			log := history.logger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: onlyMessage})))
			l := &problemLog{log: log.With("database", "eu"), history: history, database: "eu"}
			for step := range strings.FieldsSeq(story) {
				<-time.After(time.Second)
				switch step {
				case "pause":
					l.log.Warn(step, "problem", "delayed.cant_send")
				case "resume":
					l.log.Info(step, "problem", "delayed paused")
				case "elsewhere":
					log.With("database", "us").Warn(step, "problem", "delayed.cant_send")
				case "wait":
					<-time.After(time.Hour)
				case "none":
					l.update(t.Context(), nil)
				default:
					l.update(t.Context(), []problem.Case{delivery.CantSend.New("", "").As(levels[step])})
				}
			}
			if got := strings.Join(strings.Fields(strings.ReplaceAll(out.String(), "msg=", "")), " "); got != want {
				t.Errorf("%s: got %q, want %q", story, got, want)
			}
		})
	}
}
