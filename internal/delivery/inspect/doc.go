// Package inspect reads items for people: lists by a filter, the queue, and what was decided about an item. It changes
// nothing.
package inspect
