// Saas is a small application that bills tokens with weir. It has a free plan with a cap, and a usage page.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// freeTokens is how many input tokens an account without a Stripe customer may use in a month.
const freeTokens = 1000

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "`address` to listen on")
	flag.Parse()
	db, err := pgxpool.New(context.Background(), os.Getenv("WEIR_DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	server := &http.Server{Addr: *listen, Handler: app{db: db}.routes(), ReadTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}

type app struct{ db *pgxpool.Pool }

func (a app) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /accounts/{id}/completions", forAccount(a.complete))
	mux.Handle("GET /accounts/{id}/usage", forAccount(a.showUsage))
	return mux
}

// forAccount takes the account from the path. A real application takes it from a session or an API key.
func forAccount(serve func(http.ResponseWriter, *http.Request, int64) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		account, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		switch err := serve(w, r, account); {
		case errors.Is(err, pgx.ErrNoRows):
			http.NotFound(w, r)
		case errors.Is(err, errCapped):
			http.Error(w, err.Error(), http.StatusPaymentRequired)
		case err != nil:
			log.Print(err)
			http.Error(w, "try again later", http.StatusInternalServerError)
		}
	}
}
