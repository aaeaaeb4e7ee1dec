// @ts-check
// What the test runner keeps from earlier runs: which files failed in this checkout, and how long each file takes on this machine.
// A file's name is its path below test/, without `.test.ts`.
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { SharedCache } from './shared-cache.mjs'

/** Holds an empty file for each failure, so that several runners can write at once. */
const failedFolder = join(packageRoot, 'dist/failed-tests')
const times = new SharedCache('test-times')

/** @param {string} name */
const markerOf = name => join(failedFolder, encodeURIComponent(name))

/** @param {string} name */
export const failedLastTime = name => existsSync(markerOf(name))

/** @param {string} name */
export function recordFailure(name) {
  mkdirSync(failedFolder, { recursive: true })
  writeFileSync(markerOf(name), '')
}

/** @param {string} name */
export function recordPass(name) {
  rmSync(markerOf(name), { force: true })
}

/** @param {string} name @param {number} ms */
export function recordTime(name, ms) {
  times.set(encodeURIComponent(name), String(ms))
}

/** The file's last time beside other tests, or else a guess. @param {string} name @param {'quick' | 'rest' | 'long'} tier */
export const expectedMs = (name, tier) => Number(times.get(encodeURIComponent(name))) || { quick: 3_000, rest: 30_000, long: 120_000 }[tier]
