package browser

import (
	"bytes"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"slices"
)

// Picture saves what the window shows as a small PNG file, with its most frequent colours and one of each other shade.
func (tab *Tab) Picture(file string) {
	tab.t.Helper()
	full, err := png.Decode(bytes.NewReader(tab.do(Step{Kind: ShootWindow})))
	tab.must(err)
	uses := map[color.Color]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			uses[full.At(x, y)]++
		}
	}
	small := image.NewPaletted(full.Bounds(), nil)
	shades, index := map[[3]uint32]bool{}, map[color.Color]uint8{}
	for _, c := range slices.SortedFunc(maps.Keys(uses), func(a, b color.Color) int { return uses[b] - uses[a] }) {
		r, g, b, _ := c.RGBA()
		if shade, n := [3]uint32{r >> 12, g >> 12, b >> 12}, len(small.Palette); n < 24 || n < 256 && !shades[shade] {
			small.Palette, shades[shade] = append(small.Palette, c), true
		}
		index[c] = uint8(small.Palette.Index(c))
	}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			small.SetColorIndex(x, y, index[full.At(x, y)])
		}
	}
	var out bytes.Buffer
	tab.must(png.Encode(&out, small))
	tab.must(os.WriteFile(file, out.Bytes(), 0o644))
}
