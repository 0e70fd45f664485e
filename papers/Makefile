# Builds the papers with Debian's TeX packages:
#   apt-get install --no-install-recommends make texlive-latex-base texlive-latex-recommended texlive-fonts-recommended
papers := $(patsubst %.tex,%.pdf,$(wildcard *.tex))

all: $(papers)

# Twice, so that references settle.
%.pdf: %.tex
	pdflatex -interaction=nonstopmode -halt-on-error $< >/dev/null || (tail -n 40 $*.log; exit 1)
	pdflatex -interaction=nonstopmode -halt-on-error $< >/dev/null
	@! grep "Warning.*undefined" $*.log
	@echo "built $@"

clean:
	rm -f *.aux *.log *.out *.toc *.pdf

.DELETE_ON_ERROR:
.PHONY: all clean
