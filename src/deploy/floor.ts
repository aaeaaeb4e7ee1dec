/**
 * Hosts whose release is below the floor, the oldest release that can run beside this one.
 *
 * This program's client refuses their servers, so only systemd can tell what runs there. That is enough to show, stop and start them, and
 * to upgrade them while they are stopped.
 */
import { floorRelease } from '../wire/features.js'
import { busyOf } from './plan-rolling.js'
import type { Facts } from './probe.js'
import type { Surveyed } from './steps.js'

/** A package's version without Debian's revision. */
export const releaseOf = (version: string): string => version.replace(/-[^-]*$/, '')
export const isOlder = (left: string, right: string): boolean =>
  releaseOf(left).localeCompare(releaseOf(right), 'en', { numeric: true }) < 0

export const isBelowFloor = (version: string): boolean => version !== '' && isOlder(version, floorRelease)

/** The installed version, and the one that PD runs during an upgrade. */
export const versionsOf = ({ version, stagedPdVersion }: Facts): string[] => [version, stagedPdVersion].filter(Boolean)

/** A host without data has never run PD or a node, so its package does not matter. */
export const hostsBelowFloor = (hosts: readonly Surveyed[]): Surveyed[] =>
  hosts.filter(
    ({ host, facts }) =>
      host.services.length > 0 && facts.dataFolders.length > 0 && versionsOf(facts).some(isBelowFloor),
  )

export function packageProblems(version: string): string[] {
  return isBelowFloor(version)
    ? [`karst ${version} is not supported: pass a package of karst ${floorRelease} or later`]
    : []
}

/**
 * The refusal for hosts below the floor; empty if there are none.
 * @param outdated  the hosts that cannot go on serving as they are
 */
export function floorProblems(hosts: readonly Surveyed[], outdated = hostsBelowFloor(hosts)): string[] {
  const old = hostsBelowFloor(hosts)
  if (old.length === 0) return []
  // A cluster that serves with a supported release need not stop for a few hosts that were down during its upgrade.
  const serving = hosts.filter(one => !outdated.includes(one) && busyOf(one).length > 0)
  const stopped = 2 * serving.length > hosts.length ? outdated.map(({ host }) => host.address) : []
  const versions = new Set(old.flatMap(({ facts }) => versionsOf(facts).filter(isBelowFloor)))
  return [
    `karst ${[...versions].join(' and ')} on ${old.map(({ host }) => host.address).join(', ')} is older than ${floorRelease}, ` +
      `and can be upgraded only while it is stopped: run \`${['karst cluster stop', ...stopped].join(' ')}\`, copy the ` +
      'data folders, and then run `karst cluster upgrade PACKAGE`',
  ]
}
