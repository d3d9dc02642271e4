package gormoutbox

import "errors"

// ErrNoTransaction is returned for a *gorm.DB that isn't a transaction: the item would commit without the writes that it
// belongs to. Test with errors.Is.
var ErrNoTransaction = errors.New("gormoutbox: not in a transaction: pass the *gorm.DB that Transaction or Begin gives you")

// ErrReadOnly is returned if a Record is created, updated or deleted. Test with errors.Is.
var ErrReadOnly = errors.New("gormoutbox: a Record is only for reading: add items with Enqueue, and change them with weir's commands")
