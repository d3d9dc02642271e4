package machine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Mapping is how an exporter turns the features that items name into meters. The claim that begins an item's first
// attempt notes the claimer's Mapping. Retries and comparisons get the noted rule in Item.FeatureRule, so other settings
// never move usage that a provider may have to another meter.
//
// ORDER: a mapping is stored in weir.mappings before any claim notes it.
type Mapping struct {
	id       int64
	versions []string
	rules    string // a JSON object, by feature
}

// NewMapping returns the mapping that sends items of some mapping versions by a rule for each feature. A rule is a JSON
// object with the text "meter". The rest of it is the exporter's own.
func NewMapping(versions []string, rules map[string]json.RawMessage) (*Mapping, error) {
	text, err := json.Marshal(rules) // with sorted keys
	if err != nil {
		return nil, fmt.Errorf("mapping: %w", err)
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%q%s", versions, text))
	return &Mapping{
		id:       int64(binary.BigEndian.Uint64(digest[:])),
		versions: versions,
		rules:    string(text),
	}, nil
}

// FeatureRuleSQL is Item.FeatureRule, for a row d of weir.deliveries and its row o of weir.outbox.
const FeatureRuleSQL = `CASE WHEN ` + sentFeatureSQL + ` THEN (
       SELECT rule FROM weir.feature_rule(d.exporter, o.payload ->> 'feature', o.mapping_version, d.mapping_id, d.first_attempt_at)) END`

// GuessedMeterSQL holds for such rows if the item may have been sent to a meter that weir has no note of.
const GuessedMeterSQL = `(d.mapping_id IS NULL AND ` + sentFeatureSQL + `)`

const sentFeatureSQL = `d.first_attempt_at IS NOT NULL AND o.payload ? 'feature' AND o.payload ->> 'meter' IS NULL`

// keepMappingSQL locks its rows in one order, so relays that start together can't deadlock.
const keepMappingSQL = `
INSERT INTO weir.mappings (exporter, feature, id, versions, rule)
SELECT $1, key, $2, $3, value
  FROM jsonb_each($4::text::jsonb)
 ORDER BY key
    ON CONFLICT (exporter, feature, id) DO UPDATE SET used_at = now()`

// keptMapping is a mapping that a store has stored. Another history may lack it.
type keptMapping struct {
	history  string
	exporter string
	id       int64
}

// keepMapping stores an exporter's mapping, unless the store has done so.
func (s *Store) keepMapping(ctx context.Context, exporter string, m *Mapping) error {
	key := keptMapping{history: s.home.History, exporter: exporter, id: m.id}
	if _, kept := s.mappings.Load(key); kept {
		return nil
	}
	if _, err := s.db.Exec(ctx, keepMappingSQL, exporter, m.id, m.versions, m.rules); err != nil {
		return fetch.Wrap("store the lane's mapping", err)
	}
	if _, mayRollBack := s.db.(pgx.Tx); !mayRollBack {
		s.mappings.Store(key, true)
	}
	return nil
}

const featureRulesSQL = `
SELECT d.id, ` + FeatureRuleSQL + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
 WHERE d.id = ANY ($1::bigint[])`

// recallRules sets FeatureRule in claimed items. It runs a statement only if some are retries that may name a feature.
func (s *Store) recallRules(ctx context.Context, items []Item) error {
	var ids []int64
	retries := map[int64]*Item{}
	for i := range items {
		if it := &items[i]; !it.Untried && bytes.Contains(it.Payload, []byte(`"feature"`)) {
			ids = append(ids, it.ID)
			retries[it.ID] = it
		}
	}
	if len(ids) == 0 {
		return nil
	}
	var id int64
	var rule []byte
	rows := fetch.Rows(ctx, s.db, "read the mappings of earlier attempts", featureRulesSQL, ids)
	return rows.Each([]any{&id, &rule}, func() error {
		retries[id].FeatureRule = rule
		return nil
	})
}
