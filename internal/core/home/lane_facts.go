package home

import (
	"context"
	"encoding/json"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// LaneFact says one thing about where a lane leads. It is a row of weir.lane_facts.
type LaneFact struct {
	Lane    string `json:"exporter"`
	Mode    string `json:"mode"`
	Account string `json:"account"`
	Fact    string `json:"fact"`
	Value   string `json:"value"`
}

// noteFactsSQL adds the facts $1. It takes those of a lane that has none, and has sent live items, from weir.home.
// An address may hold a secret.
const noteFactsSQL = `
INSERT INTO weir.lane_facts (exporter, mode, account, fact, value)
SELECT exporter, mode, account, fact,
       CASE WHEN fact IN ('url', 'key') THEN encode(sha256(convert_to(value, 'UTF8')), 'hex') ELSE value END
  FROM (SELECT * FROM jsonb_populate_recordset(NULL::weir.lane_facts, $1::text::jsonb)
         UNION ALL
        SELECT lane.key, 'live', account, fact, value
          FROM weir.home, jsonb_each(destinations) lane (key, places), jsonb_array_elements(places) sent (place),
               jsonb_array_elements_text(coalesce(nullif(place -> 'accounts', 'null'), '[""]')) a (account), LATERAL (
               VALUES ('type', place ->> 'type'), ('url', place #>> '{place,url}'), ('account', place #>> '{place,account}'),
                      ('key', place #>> '{keys,0}')) f (fact, value)
         WHERE NOT EXISTS (SELECT FROM weir.lane_facts WHERE exporter = lane.key AND mode = 'live')) facts
 WHERE value <> ''
    ON CONFLICT DO NOTHING`

// NoteLaneFacts stores the facts that are new.
func NoteLaneFacts(ctx context.Context, db machine.DB, facts []LaneFact) error {
	text, _ := json.Marshal(facts) // texts: it can't fail
	_, err := db.Exec(ctx, noteFactsSQL, string(text))
	return fetch.Wrap("note where the lanes lead", err)
}

const otherLanesSQL = `
SELECT DISTINCT other.exporter
  FROM weir.lane_facts own
  JOIN weir.lane_facts other USING (mode, fact, value)
 WHERE own.exporter = $1 AND other.exporter <> $1 AND mode = $2 AND fact IN ('account', 'key')
   AND weir.same_account(jsonb_build_object('lane', own.exporter, 'mode', mode, 'account', own.account),
                         jsonb_build_object('lane', other.exporter, 'mode', mode, 'account', other.account))`

// LanesOfAccount returns the other lanes that surely have, or have had, a lane's account in a mode.
func LanesOfAccount(ctx context.Context, db machine.DB, lane, mode string) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for lanes with the same account", otherLanesSQL, lane, mode)
}

const knownLanesSQL = `
SELECT exporter FROM weir.lane_facts
 UNION
SELECT jsonb_object_keys(destinations) FROM weir.home`

// KnownLanes returns the lanes of which the database knows where they lead.
func KnownLanes(ctx context.Context, db machine.DB) ([]string, error) {
	return fetch.Values[string](ctx, db, "read the known lanes", knownLanesSQL)
}

// HasItems reports whether a lane has any item in a mode. It reads all items if the lane has none, so no timer may use it.
func HasItems(ctx context.Context, db machine.DB, lane, mode string) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for items of lane "+lane,
		`SELECT EXISTS (SELECT FROM weir.packs WHERE exporter = $1 AND mode = $2)
		     OR EXISTS (SELECT FROM weir.outbox WHERE exporter = $1 AND mode = $2)`, lane, mode)
}
