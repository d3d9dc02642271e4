package inserted

import (
	"slices"
	"sync"
)

// mostRows limits a list. A search that finds so many rows is worth its cost.
const mostRows = 5000

// List has the keys of a table's new rows, until its one reader drops them. It is safe for concurrent use.
type List struct {
	wake func()

	mu        sync.Mutex
	table     uint32
	columns   []string // nil while it watches no table
	epoch     uint64
	committed []transaction
	open      []string // the keys of the open transaction
	touched   bool     // the open transaction has inserted into the table
	values    int      // in committed and open
}

type transaction struct {
	xid  uint32
	keys []string
}

// Rows is what a list had at one moment.
type Rows struct {
	Epoch uint64
	Keys  []string // each row's columns, one after the other; never nil

	transactions int
}

// Watch says which columns of which table to collect. Without columns, the list stays empty.
func (l *List) Watch(table uint32, columns []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if table != l.table || !slices.Equal(columns, l.columns) {
		l.table = table
		l.columns = columns
		l.beginEpoch()
	}
}

// Read returns the rows of the committed transactions. Some of them may not be visible yet.
func (l *List) Read() Rows {
	l.mu.Lock()
	defer l.mu.Unlock()
	rows := Rows{Epoch: l.epoch, Keys: []string{}, transactions: len(l.committed)}
	for _, tx := range l.committed {
		rows.Keys = append(rows.Keys, tx.keys...)
	}
	return rows
}

// Drop removes the rows that the latest Read has returned, except those of the running transactions.
func (l *List) Drop(rows Rows, running []int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rows.Epoch != l.epoch {
		return
	}
	var kept []transaction
	for i, tx := range l.committed {
		if i >= rows.transactions || slices.Contains(running, int64(tx.xid)) {
			kept = append(kept, tx)
		} else {
			l.values -= len(tx.keys)
		}
	}
	l.committed = kept
}

// add notes a row of the open transaction, if the list watches its table.
func (l *List) add(table uint32, readKey func(columns []string) []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if table != l.table || l.columns == nil {
		return
	}
	l.touched = true
	key := readKey(l.columns)
	if key == nil || l.values >= mostRows*len(l.columns) {
		l.beginEpoch()
		return
	}
	l.open = append(l.open, key...)
	l.values += len(key)
}

func (l *List) commit(xid uint32) {
	l.mu.Lock()
	touched := l.touched
	if l.open != nil {
		l.committed = append(l.committed, transaction{xid: xid, keys: l.open})
	}
	l.open = nil
	l.touched = false
	l.mu.Unlock()
	if touched {
		l.wake()
	}
}

func (l *List) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.beginEpoch()
}

// beginEpoch needs the lock.
func (l *List) beginEpoch() {
	l.epoch++
	l.committed = nil
	l.open = nil
	l.values = 0
}
