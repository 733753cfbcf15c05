# Completes commands, options and files of tidemark in bash.
_tidemark() {
    local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} command=${COMP_WORDS[1]} words
    COMPREPLY=()
    if [ "$COMP_CWORD" -eq 1 ]; then
        words="run demo cluster smoke-test backup restore import export block lost-blocks capacity check-config config-reference test-rules backfill-rules slo bench help --help --version"
    elif [ "$COMP_CWORD" -eq 2 ] && [ "$command" = cluster ]; then
        words="status set drain activate decommission recover move split cancel-split transfer-leader digest --help"
    elif [ "$COMP_CWORD" -eq 2 ] && [ "$command" = block ]; then
        words="inspect verify --help"
    elif [ "$COMP_CWORD" -eq 2 ] && [ "$command" = bench ] && [[ $word != -* ]]; then
        words="load report"
    else
        case $before in
        --target) words="all ingester distributor querier compactor ruler scraper" ;;
        --log.level) words="debug info warn error" ;;
        --log.format) words="logfmt json" ;;
        esac
    fi
    if [ -z "$words" ] && [[ $word == -* ]]; then
        case $command in
        run | check-config)
            words="--config.file --config.expand-env --set --query.timeout --query.lookback-delta --query.max-concurrency --query.max-samples --data-dir --web.listen-address --web.config.file --retention --log.level --log.format --self-scrape.interval --prometheus.config --target --seeds --rpc-listen --advertise --zone"
            [ "$command" = run ] || words+=" --relabel --tenant --store" ;;
        cluster)
            words="--address --config.file --config.expand-env --tls-ca --tls-cert --tls-key --tls-server-name --except --wait --timeout --json --force" ;;
        demo) words="--web.listen-address --alertmanager --rule-file" ;;
        lost-blocks) words="--forget --url --http-config-file" ;;
        smoke-test) words="--url --query-url --tenant --http-config-file --timeout" ;;
        backup) words="--to --url --tenant --keep --path-style --http-config-file --timeout" ;;
        restore) words="--from --url --at --tenant --as --list --check --path-style --http-config-file --timeout" ;;
        import) words="--url --tenant --label --http-config-file --timeout" ;;
        export) words="--url --from --to --tenant --match --http-config-file --timeout" ;;
        backfill-rules) words="--url --from --to --tenant --file --group --rule --http-config-file --timeout" ;;
        config-reference) words="--json-schema" ;;
        block) words="--series --json" ;;
        bench)
            case ${COMP_WORDS[2]} in
            report) words="--series" ;;
            load) words="--url --series --services --scrapes --before --interval --metrics --at-once --start-ms --backdate --per-request --connections --rate --seed --tenant --retry --retry-for --timeout" ;;
            *) words="--series --grow --series-max --interval --step --services --churn --lifetime --like --queries --connections --per-request --seed --write-p99 --query-p99 --lag --memory --tenant --http-config-file --write-path --query-url --process --data-dir --label --save --report --history --overload" ;;
            esac ;;
        capacity)
            words="--series --interval --retention --churn --lifetime --queries --samples-read --long-range --long-series --long-queries --store --downsample --retention-5m --retention-1h --from --watch --tenant --http-config-file --replicas --zones --cores --memory --disk --prices --profile --cost --json" ;;
        esac
        words+=" --help"
    fi
    if [ -n "$words" ]; then
        mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
    else
        mapfile -t COMPREPLY < <(compgen -f -- "$word")
        compopt -o filenames 2>/dev/null
    fi
}
complete -F _tidemark tidemark
