package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/jackc/pgx/v5"
)

var errCapped = errors.New("this request exceeds the free plan: subscribe to go on")

// complete streams a prompt's first half. Each word is a token, and the bill follows the request's row.
func (a app) complete(w http.ResponseWriter, r *http.Request, account int64) error {
	ctx := r.Context()
	input := strings.Fields(r.FormValue("prompt"))
	var request int64
	err := pgx.BeginFunc(ctx, a.db, func(tx pgx.Tx) error {
		if err := checkCap(ctx, tx, account, len(input)); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `
			INSERT INTO requests (account_id, model, input_tokens, output_tokens) VALUES ($1, 'half', $2, 0)
			RETURNING id`, account, len(input)).Scan(&request)
	})
	if err != nil {
		return err
	}
	sent := stream(w, input[:len(input)/2])
	// A client that hangs up still pays for what was sent.
	_, err = a.db.Exec(context.WithoutCancel(ctx), `UPDATE requests SET output_tokens = $2 WHERE id = $1`, request, sent)
	return err
}

// stream sends one token at a time, and returns how many it has sent.
func stream(w http.ResponseWriter, tokens []string) int {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	for sent, token := range tokens {
		if _, err := fmt.Fprintln(w, token); err != nil || http.NewResponseController(w).Flush() != nil {
			return sent
		}
	}
	return len(tokens)
}

// checkCap returns errCapped if a free account can't have so many more tokens.
func checkCap(ctx context.Context, tx pgx.Tx, account int64, tokens int) error {
	var free bool
	err := tx.QueryRow(ctx, `SELECT stripe_customer_id IS NULL FROM accounts WHERE id = $1`, account).Scan(&free)
	if err != nil || !free {
		return err
	}
	// An account's requests take turns, so that they can't pass the cap together.
	if _, err := tx.Exec(ctx, `SELECT FROM accounts WHERE id = $1 FOR NO KEY UPDATE`, account); err != nil {
		return err
	}
	var used int
	const usedSQL = `SELECT total FROM weir.usage_so_far($1::bigint::text, 'input_tokens')`
	err = tx.QueryRow(ctx, usedSQL, account).Scan(&used)
	if err == nil && used+tokens > freeTokens {
		return errCapped
	}
	return err
}
