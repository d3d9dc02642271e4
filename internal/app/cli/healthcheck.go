package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/delivery/action"
)

// healthcheckCommand returns weir healthcheck, which asks a relay whether it is ready and making progress.
func healthcheckCommand() *kit.Command {
	return &kit.Command{
		Use:   "healthcheck [URL]",
		Short: "Check that the relay on this machine is ready and making progress",
		Long: `Ask the relay on http.listen whether it is ready and making progress, or check URL instead.
Use it in container images, which have neither a shell nor curl. A relay with several
databases passes as long as one of them works; --database asks about one.`,
		Example: `  HEALTHCHECK CMD ["/weir", "healthcheck"]`,
		Args:    cobra.MaximumNArgs(1),
		On:      kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			urls := a.Args
			if len(urls) == 0 {
				settings, err := a.Load()
				if err != nil {
					return err
				}
				host, err := dialable(settings.HTTP.Listen)
				if err != nil {
					return err
				}
				query := ""
				if a.Label != "" {
					query = "?database=" + a.Label
				}
				urls = []string{"http://" + host + "/readyz" + query, "http://" + host + "/healthz" + query}
			}
			for _, url := range urls {
				if err := ask(ctx, url); err != nil {
					return err
				}
			}
			a.Result(map[string]any{"healthy": true}).Say("ok")
			return nil
		},
	}
}

// dialable returns the address at which this machine reaches a listener on listen.
func dialable(listen string) (string, error) {
	if listen == "off" || listen == "" {
		return "", action.Inputf("http.listen is off: set it to an address such as 127.0.0.1:9464")
	}
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "", action.Inputf("http.listen: %v", err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	return net.JoinHostPort(host, port), nil
}

// ask returns nil if url responds with status 200, otherwise an error with the response.
func ask(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil || req.URL.Host == "" || req.URL.Scheme != "http" && req.URL.Scheme != "https" {
		return action.Inputf("%s is not a URL: write http://host:port/healthz", redact.Quote(url))
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // without a proxy: the relay is on this machine
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("%w: check that the relay is running, with the same http.listen", err)
	}
	defer resp.Body.Close()
	said, err := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %s: %s", url, resp.Status, strings.TrimSpace(string(said)))
	}
	return nil
}
