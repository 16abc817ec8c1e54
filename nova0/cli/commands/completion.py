"""Print a shell completion script.

The script completes commands, options and the names of servers, images, flavors, networks and hosts. To enable it in
the current shell only, run `eval "$(nova0 completion bash)"`. The examples install it permanently.

Example:
    $ nova0 completion bash >> ~/.bashrc
    $ nova0 completion zsh >> ~/.zshrc       # below compinit
    $ nova0 completion fish > ~/.config/fish/completions/nova0.fish
"""

import argparse

BASH = r"""
_nova0() {
    local word form=%q
    [[ ${COMP_WORDS[COMP_CWORD]} != [\"\']* ]] || form=%s  # within quotes nothing is escaped
    COMPREPLY=()
    while IFS= read -r word; do
        COMPREPLY+=("$(printf "$form" "$word")")
    done < <("$1" --complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
    if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == */ ]]; then compopt -o nospace; fi
}
complete -F _nova0 nova0
"""
ZSH = r"""
_nova0() {
    local -a found
    found=("${(@f)$("${words[1]}" --complete "${(@)words[2,CURRENT]}" 2>/dev/null)}")
    found=("${(@)found:#}")
    compadd -a found
}
compdef _nova0 nova0
"""
FISH = r"""
function __nova0_complete
    set -l words (commandline -opc)
    set -l begun (commandline -ct)
    $words[1] --complete $words[2..-1] "$begun" 2>/dev/null
end
complete -c nova0 -f -a '(__nova0_complete)'
"""
SHELLS = {"bash": BASH, "zsh": ZSH, "fish": FISH}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=list(SHELLS), help="shell to generate the script for")


def run(args: argparse.Namespace) -> int:
    print(SHELLS[args.shell].strip())
    return 0
