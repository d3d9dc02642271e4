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

// complete answers a prompt with its first half. Each word is a token, and the INSERT is all that billing needs.
func (a app) complete(w http.ResponseWriter, r *http.Request, account int64) error {
	ctx := r.Context()
	input := strings.Fields(r.FormValue("prompt"))
	output := input[:len(input)/2]
	err := pgx.BeginFunc(ctx, a.db, func(tx pgx.Tx) error {
		if err := checkCap(ctx, tx, account, len(input)); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, `
			INSERT INTO requests (account_id, model, input_tokens, output_tokens) VALUES ($1, 'half', $2, $3)`,
			account, len(input), len(output))
		return err
	})
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, err = fmt.Fprintln(w, strings.Join(output, " "))
	return err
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
