package browser

import (
	"bytes"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"slices"

	"github.com/chromedp/chromedp"
)

// Picture saves what the window shows as a small PNG file, with its most frequent colours only.
func (tab *Tab) Picture(file string) {
	tab.t.Helper()
	shot, err := run(tab, chromedp.CaptureScreenshot())
	tab.must(err)
	full, err := png.Decode(bytes.NewReader(shot))
	tab.must(err)
	uses := map[color.Color]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			uses[full.At(x, y)]++
		}
	}
	palette := slices.SortedFunc(maps.Keys(uses), func(a, b color.Color) int { return uses[b] - uses[a] })
	small := image.NewPaletted(full.Bounds(), palette[:min(len(palette), 256)])
	draw.Draw(small, full.Bounds(), full, image.Point{}, draw.Src)
	var out bytes.Buffer
	tab.must(png.Encode(&out, small))
	tab.must(os.WriteFile(file, out.Bytes(), 0o644))
}
