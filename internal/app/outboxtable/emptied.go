package outboxtable

// Emptied returns the tables whose rows are deleted once they are moved.
func (s Settings) Emptied() (tables []string) {
	for _, e := range s.Tables() {
		if e.deletes() {
			tables = append(tables, e.Table)
		}
	}
	return tables
}
