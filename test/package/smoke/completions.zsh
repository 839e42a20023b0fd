# Types into an interactive zsh, and asks fish, to check that the generated completions work in both.

set -e
kvraft=node_modules/.bin/kvraft
$kvraft completion zsh > kvraft.zsh
$kvraft completion fish > kvraft.fish

PATH=$PWD/node_modules/.bin:$PATH
fish -c 'source kvraft.fish; complete -C "kvraft snaps"' | grep '^snapshot'
fish -c 'source kvraft.fish; complete -C "kvraft serve --engine pa"' | grep '^paxos'

zmodload zsh/zpty
zpty shell TERM=dumb zsh -f
zpty -w shell 'autoload compinit; compinit -uD; source kvraft.zsh; kvraft() { print "ran $* end$#" }; print ready$?'
zpty -r shell line '*ready0*'
zpty -w shell $'kvraft serve --engi\tpa\t'
zpty -r shell line '*end[0-9]*'
zpty -d shell
print -r -- $line
[[ $line == *'ran serve --engine paxos end3'* ]]
