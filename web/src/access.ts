/* Who the user is, and what they may see and change. The server enforces that; the pages only leave out what it would refuse. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { ApiError, get, NO_TENANT } from "./api";
import { changeSettings, settings } from "./settings";

export type Right = "read" | "write" | "rules" | "dashboards" | "admin";

export interface Access {
  /** Empty if there are no users. */
  user: string;
  /** "*" stands for all. */
  tenants: string[];
  /** Those in the tenant of the settings. */
  rights: Right[];
  /** The user sees only the data that matches `selectors`. */
  restricted: boolean;
  selectors: string[];
}

/** Until the server has answered, nothing is offered that needs a right. */
export const UNKNOWN_ACCESS: Access = { user: "", tenants: ["*"], rights: [], restricted: false, selectors: [] };

export const hasAllTenants = ({ tenants }: Access): boolean => tenants.includes("*");
export const isAdminOfAll = (access: Access): boolean => hasAllTenants(access) && access.rights.includes("admin");

/** Also chooses a tenant if the user has several, or if that of the settings belongs to somebody who has used this browser before. */
export async function loadAccess(signal: AbortSignal): Promise<Access> {
  const ask = async (tenant?: string) => (await get<Access>("status/identity", {}, signal, tenant)).data;
  let isForeign = false;
  const access = await ask().catch((error) => {
    isForeign = error instanceof ApiError && error.status === 403 && settings().tenant !== "";
    if (!isForeign) throw error;
    return ask(NO_TENANT);
  });
  if (!hasAllTenants(access) && (isForeign || (!settings().tenant && access.tenants.length > 1)))
    changeSettings({ tenant: access.tenants[0] });
  return access;
}

export const CurrentAccess = createContext(UNKNOWN_ACCESS);
export const useAccess = (): Access => useContext(CurrentAccess);
export const useRestricted = (): boolean => useAccess().restricted;
export const useRight = (right: Right): boolean => useAccess().rights.includes(right);

/** Whether the process has logs and traces turned off, so that their routes do not exist. */
export const MetricsOnly = createContext(false);
export const useMetricsOnly = (): boolean => useContext(MetricsOnly);
