/* The lines of a stream before and after one line, whatever the query has filtered. */
import { useEffect, useMemo, useRef } from "preact/hooks";
import { useFresh } from "../loading";
import { ENTRIES_MAX, loki, queryLines } from "../loki/api";
import { matcherText, parseMatchers } from "../matchers";
import { Dialog, Problem } from "../parts";
import { secondsOf } from "../loki/entry";
import { usePages } from "./feed";
import { digestOf, Lines } from "./lines";

const PAGE = 25;
const REACH_SECONDS = 6 * 3600;

/** Returns a selector of only this stream, which those with further labels do not match, and all of its lines of one time. */
async function loadMoment(stream: string, time: bigint, signal: AbortSignal) {
  const seconds = Math.floor(secondsOf(time));
  const own = parseMatchers(stream) ?? [];
  const names = await loki<string[]>(
    "labels",
    { query: stream, start: seconds - REACH_SECONDS, end: seconds + REACH_SECONDS },
    signal,
  );
  const absent = names
    .filter((name) => !own.some((one) => one.name === name))
    .map((name) => ({ name, operator: "=", value: "" }));
  const selector = `{${[...own, ...absent].map(matcherText).join(", ")}}`;
  return {
    selector,
    entries: await queryLines(
      selector,
      { start: time, end: time + 1n },
      { limit: ENTRIES_MAX, direction: "forward" },
      signal,
    ),
  };
}

interface ContextProps {
  stream: string;
  time: bigint;
  /** The digest of the line. If no line has it, because a query has changed the text, all of this time are marked. */
  line: string | null;
  onClose(): void;
}

export function Context({ stream, time, line, onClose }: ContextProps) {
  const [earlier, later] = useMemo(() => {
    const seconds = Math.floor(secondsOf(time));
    return [
      { start: seconds - REACH_SECONDS, end: time },
      { start: time + 1n, end: seconds + REACH_SECONDS },
    ];
  }, [time]);
  const { data: moment, error } = useFresh((signal) => loadMoment(stream, time, signal), [stream, time]);
  const before = usePages(moment?.selector ?? "", earlier, "backward", PAGE);
  const after = usePages(moment?.selector ?? "", later, "forward", PAGE);
  const entries = useMemo(
    () => before.entries && after.entries && [...before.entries].reverse().concat(moment!.entries, after.entries),
    [before.entries, after.entries],
  );
  const marked = useMemo(() => {
    const found = moment?.entries.filter((entry) => digestOf(entry) === line);
    return found?.length ? found : moment?.entries;
  }, [moment]);
  const host = useRef<HTMLDivElement>(null);
  useEffect(() => host.current!.querySelector("[aria-current]")?.scrollIntoView({ block: "center" }), [!entries]);
  return (
    <Dialog title="Context" onClose={onClose}>
      <div class="log-context" ref={host}>
        <p>
          <code>{stream}</code>
        </p>
        <Problem error={error ?? before.error ?? after.error} />
        {entries && (
          <>
            <button type="button" disabled={before.done} onClick={before.more}>
              Earlier lines
            </button>
            <Lines entries={entries} marked={marked} />
            <button type="button" disabled={after.done} onClick={after.more}>
              Later lines
            </button>
          </>
        )}
      </div>
    </Dialog>
  );
}
