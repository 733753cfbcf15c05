/* The lines of a stream before and after one line, whatever the query has filtered. */
import { useEffect, useMemo, useRef } from "preact/hooks";
import { Dialog, Problem } from "../parts";
import { secondsOf } from "../loki/entry";
import { usePages } from "./feed";
import { Lines } from "./lines";

const PAGE = 25;
const REACH_SECONDS = 6 * 3600;

export function Context({ stream, time, onClose }: { stream: string; time: bigint; onClose(): void }) {
  const [earlier, later] = useMemo(() => {
    const seconds = Math.floor(secondsOf(time));
    return [
      { start: seconds - REACH_SECONDS, end: time },
      { start: time, end: seconds + REACH_SECONDS },
    ];
  }, [time]);
  const before = usePages(stream, earlier, "backward", PAGE);
  const after = usePages(stream, later, "forward", PAGE + 1);
  const entries = useMemo(
    () => before.entries && after.entries && [...before.entries].reverse().concat(after.entries),
    [before.entries, after.entries],
  );
  const host = useRef<HTMLDivElement>(null);
  useEffect(() => host.current!.querySelector("[aria-current]")?.scrollIntoView({ block: "center" }), [!entries]);
  return (
    <Dialog title="Context" onClose={onClose}>
      <div class="log-context" ref={host}>
        <p>
          <code>{stream}</code>
        </p>
        <Problem error={before.error ?? after.error} />
        {entries && (
          <>
            <button type="button" disabled={before.done} onClick={before.more}>
              Earlier lines
            </button>
            <Lines entries={entries} marked={time} />
            <button type="button" disabled={after.done} onClick={after.more}>
              Later lines
            </button>
          </>
        )}
      </div>
    </Dialog>
  );
}
