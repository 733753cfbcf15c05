#compdef tidemark
# The program prints the words with their descriptions; without any, files are completed.
local -a found=(${(f)"$(${~words[1]} __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)"})

if (($#found)); then
    found=(${${found/$'\t'/:}%:})
    _describe argument found
else
    _files
fi
