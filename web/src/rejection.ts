/* What the first page says about the errors of senders. */
import type { Sender } from "./activity";

/** Describes an error of a sender since this time. It is not cut, because its reason comes last. A rejection goes before a
 * warning, which begins with the status of a success. */
export function rejectionText(
  senders: Pick<Sender, "address" | "lastError" | "lastErrorTime">[],
  since: number,
): string | undefined {
  const recent = senders.filter((one) => (one.lastErrorTime ?? 0) >= since);
  const rejected = recent.find((one) => !one.lastError?.startsWith("2"));
  if (rejected) return `A write from ${rejected.address} was rejected: ${rejected.lastError}`;
  return recent[0] && `A write from ${recent[0].address} was accepted with a warning: ${recent[0].lastError}`;
}
