package console

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

func TestFirstRequestsAfterARestartWork(t *testing.T) {
	pgtest.Long(t)
	server := pgtest.Cluster(t, postgres.Options{})
	url := server.URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	s := siteOn(t, url, "", "database.url="+url)
	useBothPools := func() {
		s.get("/").is(http.StatusOK).lacks("couldn't be read")
		s.get("/operations.csv").is(http.StatusOK)
	}
	useBothPools()
	if err := server.ShutDown(); err != nil {
		t.Fatal(err)
	}
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	useBothPools()
}
