//go:build unix

package cli

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

// A password file that isn't safe stops only the commands that would connect with it.
func TestUnsafeFileOfAnUnusedURL(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	passwords := saved(t.TempDir(), "pgpass", "*:*:*:*:Grhk4xyzzy")
	advice := "chmod go-w"
	if os.Geteuid() == 0 {
		must(os.Chown(passwords, 12345, 12345))
		advice = "run weir as that user"
	} else {
		must(os.Chmod(passwords, 0o602))
	}
	unsafe := "postgres://relay@127.0.0.1:1/app?passfile=" + passwords
	c.env = override(c.env, []string{
		"WEIR_DATABASE_URL=" + unsafe,
		"WEIR_DATABASE_REPLICATION_URL=" + unsafe,
		"WEIR_HTTP_CONSOLE_DATABASE_URL=" + unsafe,
	})
	asOwner := func(command string) *result {
		return c.run(append(strings.Fields(command), "--database-url", db.URL())...)
	}

	asOwner("list").wants(exitOK)
	asOwner("migrate up").wants(exitOK)
	c.run("list").wants(exitUsage, "isn't safe", advice)
	asOwner("console").wants(exitUsage, "http.console.database_url", "isn't safe")
	for _, command := range []string{"run", "doctor", "adopt", "slot create", "slot drop", "migrate remove", "config check"} {
		asOwner(command).wants(exitUsage, "database.replication_url", "isn't safe")
	}

	listed, err := config.Load(config.Sources{
		Types:  lanes.Types(),
		File:   saved(t.TempDir(), "weir.yaml", "databases: {eu: {url: '"+db.URL()+"', replication_url: '"+unsafe+"'}}"),
		Unused: config.Unused{Stream: true},
	})
	if err != nil || listed.For("eu").Database.ReplicationURL.Reveal() == unsafe {
		t.Errorf("want the settings without the unsafe URL (%v)", err)
	}
}

func TestRotationLogsNoPartOfTheSecret(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	lanes.Reread(slog.New(slog.NewTextHandler(&log, nil)), "the secret")("whsec_abcdefghijklWXYZ", nil)
	if said := log.String(); !strings.Contains(said, "is in use") || strings.Contains(said, "WXYZ") {
		t.Errorf("logged %s", said)
	}
}
