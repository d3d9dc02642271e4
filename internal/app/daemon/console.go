package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/console"
	"github.com/weir-relay/weir/internal/app/lanes"
)

// pages is the console and its listener.
type pages struct {
	*listener
	console *console.Console
	origin  string // such as http://127.0.0.1:9465
}

const (
	consoleAddress = "127.0.0.1:9465" // of weir console, unless the settings name one
	maxBrowsers    = 400              // connections: each tab keeps one for its live updates, and some for pages
)

// Console serves the console without a relay, until ctx ends. It calls show with the address to open. If the settings name
// no users, that has a code which signs in once, and show gets the next address when the code is used.
func Console(ctx context.Context, with Config, actor string, show func(address string)) error {
	settings := with.Settings.HTTP.Console
	p, err := listenForPeople(ctx, with, cmp.Or(settings.Listen, consoleAddress))
	if err != nil {
		return err
	}
	defer p.close()
	if settings.HasUsers() {
		show(p.origin + settings.BasePath)
	} else {
		p.console.Invite(actor, func(path string) { show(p.origin + path) })
	}
	return p.run(ctx)
}

// consoleOfRelay returns the console of weir run. It has no code to sign in with: that would stand in the relay's log.
func consoleOfRelay(ctx context.Context, with Config) (*pages, error) {
	settings := with.Settings.HTTP.Console
	if !settings.HasUsers() {
		return nil, &config.Error{Problem: "http.console.users is missing, so nobody could sign in. Set it, " +
			"or http.console.users_file, or http.console.proxy.user_header. " +
			"Or set http.console.listen to off and run weir console, which prints an address that signs you in"}
	}
	p, err := listenForPeople(ctx, with, settings.Listen)
	if err == nil {
		with.Logger.Info("serving the console", "address", p.origin+settings.BasePath)
	}
	return p, err
}

func listenForPeople(ctx context.Context, with Config, address string) (*pages, error) {
	secured, err := consoleTLS(with.Settings, with.Logger)
	if err != nil {
		return nil, err
	}
	c, err := console.New(ctx, console.Config{
		Settings: with.Settings, Version: with.Version, Logger: with.Logger, Features: with.Features,
	})
	if err != nil {
		return nil, err
	}
	l, err := bind(address, "http.console.listen", c, with.Logger)
	if err != nil {
		c.Close()
		return nil, err
	}
	l.server.ConnState = limitConnections(maxBrowsers)
	p := &pages{listener: l, console: c, origin: "http://" + l.address()}
	p.server.MaxHeaderBytes = 64 << 10 // a proxy passes its cookies on, which hold tokens and groups
	if secured != nil {
		p.server.TLSConfig, p.origin = secured, "https://"+l.address()
	}
	return p, nil
}

// consoleTLS returns nil if the console has no certificate.
func consoleTLS(c *config.Config, log *slog.Logger) (*tls.Config, error) {
	if c.HTTP.Console.CertificateFile == "" {
		return nil, nil
	}
	pair, err := c.ConsoleCertificate()
	if err != nil {
		return nil, err
	}
	pair.Changed = lanes.Reread(log, "the console's certificate")
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		text := []byte(pair.Current().Reveal())
		certificate, err := tls.X509KeyPair(text, text)
		return &certificate, err
	}}, nil
}

// run serves the pages until ctx ends.
func (p *pages) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, p.listener.close)()
	return p.serve()
}

func (p *pages) close() {
	p.listener.close()
	p.console.Close()
}
