package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// awaitMessage waits until a log, in either format, has a line with exactly this message. A part of it won't do:
// "delivering" and "streaming" are also in warnings that come earlier.
func awaitMessage(t *testing.T, log *output, message string) {
	t.Helper()
	line := regexp.MustCompile(fmt.Sprintf(`msg=%s\s|(msg=|"msg":)"%[1]s"`, regexp.QuoteMeta(message)))
	pgtest.Eventually(t, time.Minute, func() error {
		if said := log.String(); !line.MatchString(said) {
			return fmt.Errorf("the log has no message %q:\n%s", message, said)
		}
		return nil
	})
}

// runBeside begins weir run, which goes on until ctx ends. Its log can be read meanwhile.
func (c *cli) runBeside(ctx context.Context) (*output, <-chan *result) {
	log, done := &output{}, make(chan *result, 1)
	go func() {
		args := []string{"run"}
		code := run(ctx, args, strings.NewReader(""), io.Discard, log, c.env)
		done <- &result{t: c.t, args: args, code: code, stderr: log.String()}
	}()
	return log, done
}
