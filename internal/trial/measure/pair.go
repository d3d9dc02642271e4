package measure

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
)

// ConfirmSettings applies settings that weir migrate up first previews.
func (r *Rig) ConfirmSettings(ctx context.Context) error {
	preview, err := r.Weir(ctx, "migrate", "up") // a preview exits with 3
	token := previewToken.FindStringSubmatch(preview)
	if token == nil {
		return err
	}
	_, err = r.Weir(ctx, "migrate", "up", "--yes", "--token", token[1])
	return err
}

var previewToken = regexp.MustCompile(`--token (\S+)`)

// Weir runs a command as the owner, and returns what it has printed.
func (r *Rig) Weir(ctx context.Context, args ...string) (string, error) {
	command := exec.CommandContext(ctx, r.Options.Program, args...)
	command.Dir = r.Dir
	command.Env = []string{"HOME=" + r.Dir}
	out, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("weir %s: %w\n%s", args[0], err, out)
	}
	return string(out), err
}
