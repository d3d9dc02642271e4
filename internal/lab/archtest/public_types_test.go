package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// What a program sets or reads has a type that the program can name: a public one, or one with a public alias.
func TestPublicPackagesShowNoInternalTypes(t *testing.T) {
	all := declarations(t)
	aliased := map[string]bool{}
	for _, d := range all {
		if d.alias && !isInternal(d.name) && len(d.mentions) == 1 {
			aliased[d.mentions[0]] = true
		}
	}
	if len(aliased) == 0 {
		t.Fatal("found no alias, so the source wasn't understood")
	}
	for _, d := range all {
		if isInternal(d.name) && !aliased[d.name] {
			continue
		}
		couldUseAlias := !isInternal(d.name) && !d.alias
		for _, name := range d.mentions {
			switch {
			case !isInternal(name):
			case !aliased[name]:
				t.Errorf("%v shows %s: unexport it, move it below internal, or give the type a public alias", d.at, name)
			case couldUseAlias:
				t.Errorf("%v shows %s: write its public alias, which a reader can import", d.at, name)
			}
		}
	}
}

func isInternal(name string) bool { return strings.Contains("/"+name, "/internal/") }

// A declaration is an exported function, method, type, variable or constant.
type declaration struct {
	name     string // as in "relay.Config"; for a method, that of its receiver
	at       token.Position
	alias    bool
	mentions []string // the types in what it exports, named likewise
}

// declarations lists those of all packages that can be imported.
func declarations(t *testing.T) (all []declaration) {
	fset := token.NewFileSet()
	for _, p := range packages(t, "./...") {
		if p.Name == "main" {
			continue
		}
		for _, file := range p.GoFiles {
			tree, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			source := newSourceFile(p.ImportPath, tree)
			add := func(name *ast.Ident, alias bool, typ ast.Node) {
				if name.IsExported() {
					all = append(all, declaration{source.folder + "." + name.Name, fset.Position(name.Pos()), alias, source.types(typ)})
				}
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					if n.Name.IsExported() {
						add(receiverOrName(n), false, n.Type)
					}
				case *ast.TypeSpec:
					add(n.Name, n.Assign.IsValid(), n.Type)
				case *ast.ValueSpec:
					for i, name := range n.Names {
						add(name, false, writtenType(n, i))
					}
				default:
					return true
				}
				return false
			})
		}
	}
	return all
}

func receiverOrName(f *ast.FuncDecl) *ast.Ident {
	if f.Recv != nil {
		for n := range ast.Preorder(f.Recv.List[0].Type) {
			if name, ok := n.(*ast.Ident); ok {
				return name
			}
		}
	}
	return f.Name
}

// writtenType returns the type of a variable or constant, if its declaration or its literal has one.
func writtenType(v *ast.ValueSpec, i int) ast.Node {
	if v.Type != nil || i >= len(v.Values) {
		return v.Type
	}
	value := v.Values[i]
	if address, ok := value.(*ast.UnaryExpr); ok {
		value = address.X
	}
	switch literal := value.(type) {
	case *ast.CompositeLit:
		return literal.Type
	case *ast.FuncLit:
		return literal.Type
	}
	return nil
}

// A sourceFile knows which of weir's folders the names in one file stand for.
type sourceFile struct {
	folder  string
	imports map[string]string
}

func newSourceFile(importPath string, tree *ast.File) sourceFile {
	f := sourceFile{folder: strings.TrimPrefix(importPath, module), imports: map[string]string{}}
	for _, spec := range tree.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		if folder, ours := strings.CutPrefix(imported, module); ours && spec.Name != nil {
			f.imports[spec.Name.Name] = folder
		} else if ours {
			f.imports[path.Base(folder)] = folder
		}
	}
	return f
}

// types returns weir's exported types that occur in a type, outside its unexported fields and methods.
func (f sourceFile) types(typ ast.Node) (found []string) {
	if typ == nil {
		return nil
	}
	ast.Inspect(typ, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncType:
			for _, list := range []*ast.FieldList{n.Params, n.Results} {
				for i := 0; list != nil && i < len(list.List); i++ {
					found = append(found, f.types(list.List[i].Type)...)
				}
			}
		case *ast.Field:
			if len(n.Names) == 0 || slices.ContainsFunc(n.Names, (*ast.Ident).IsExported) {
				found = append(found, f.types(n.Type)...)
			}
		case *ast.SelectorExpr:
			if of, ok := n.X.(*ast.Ident); ok && f.imports[of.Name] != "" {
				found = append(found, f.imports[of.Name]+"."+n.Sel.Name)
			}
		case *ast.Ident:
			if n.IsExported() {
				found = append(found, f.folder+"."+n.Name)
			}
		default:
			return true
		}
		return false
	})
	return found
}
