package catalog

// Writes returns an expression for a text that changes when a table of an oid[] is written to, and each day. It is NULL
// if the server has counted no write. The statistics lag, so it may only tell whether work is worth repeating.
func Writes(tables string) string {
	return `(
SELECT nullif(sum(pg_stat_get_tuples_inserted(t) + pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)), 0)
       || concat(array_agg(pg_relation_filenode(t) ORDER BY t), current_date)
  FROM unnest(` + tables + `) t)`
}
