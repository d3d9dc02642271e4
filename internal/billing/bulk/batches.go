package bulk

import (
	"context"
	"errors"
	"io"

	"github.com/weir-relay/weir/internal/base/crash"
)

// batches passes the records of the file to use, up to size at a time. A batch is valid until use returns. Meanwhile
// another goroutine reads the next batch, and sets the error of each readable record to that of check.
func (f *File[T]) batches(ctx context.Context, progress io.Writer, size int, check func(*Record[T]) error, use func([]Record[T]) error) error {
	const bytes = 8 << 20 // of input in one batch
	var reader crash.Group
	defer reader.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ready := make(chan []Record[T])
	unread := errors.New("the reader has crashed")
	reader.Go(func() {
		defer close(ready)
		var batch, spare []Record[T]
		var held int
		flush := func() error {
			select {
			case ready <- batch: // so use is done with spare
				clear(spare)
				batch, spare, held = spare[:0], batch, 0
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		err := f.each(ctx, progress, func(r Record[T]) error {
			if batch, held = append(batch, r), held+len(r.Input); r.Err == nil {
				last := &batch[len(batch)-1]
				last.Err = check(last)
			}
			if len(batch) < size && held < bytes {
				return nil
			}
			return flush()
		})
		if err == nil {
			err = flush()
		}
		unread = err
	})
	for batch := range ready {
		if err := use(batch); err != nil {
			return err
		}
	}
	return unread
}
