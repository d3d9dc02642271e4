package retention

// ThinnedIndexes returns the indexes that merging leaves nearly empty, and that only REINDEX makes smaller. Their keys
// rise with the time, so no new entry goes to an old page, and vacuum frees no page that has one entry left.
// See https://www.postgresql.org/docs/current/routine-reindex.html.
func ThinnedIndexes() []string {
	return []string{"outbox_customer_idx", "outbox_pkey", "outbox_window_idx", "deliveries_pkey"}
}
