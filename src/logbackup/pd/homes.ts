/**
 * Tells a copy of the cluster's folders from a restart. A copy has the same ids, task and credentials as its original, so it would continue
 * the log with its own changes. But its PD members have other *homes*: digests of where their folders lie (server/pd/machine-names.ts).
 * The task's progress records them. All functions are pure.
 */

/** By member id. */
export type Homes = Readonly<Record<string, string>>

/** A member reports its home among the names of its machine, with this prefix. */
export const homePrefix = 'home/'

export const homeAmong = (machineNames: readonly string[] = []): string | undefined =>
  machineNames.find(name => name.startsWith(homePrefix))

/** Whether every running member with a record has moved. One that has stayed shows that the others have moved within their cluster. */
export function haveAllMoved(recorded: Homes, running: Homes): boolean {
  const known = Object.keys(running).filter(id => id in recorded)
  return known.length > 0 && known.every(id => running[id] !== recorded[id])
}

/** @returns undefined if the record needs no change */
export function updatedHomes(recorded: Homes, running: Homes, memberIds: readonly number[]): Homes | undefined {
  if (Object.entries(running).every(([id, home]) => recorded[id] === home)) return undefined
  return {
    ...Object.fromEntries(Object.entries(recorded).filter(([id]) => memberIds.includes(Number(id)))),
    ...running,
  }
}
