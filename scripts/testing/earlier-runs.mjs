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

/** CI has a second marker, which only CI clears: a pass outside it may have been on another Node, or without the file's neighbours. */
const suffixes = process.env.KARST_JOB_QUEUE ? ['', '.ci'] : ['']

/** @param {string} name */
const markersOf = name => suffixes.map(suffix => join(failedFolder, encodeURIComponent(name) + suffix))

/** @param {string} name */
export const failedLastTime = name => markersOf(name).some(existsSync)

/** @param {string} name */
export function recordFailure(name) {
  mkdirSync(failedFolder, { recursive: true })
  for (const marker of markersOf(name)) writeFileSync(marker, '')
}

/** @param {string} name */
export function recordPass(name) {
  for (const marker of markersOf(name)) rmSync(marker, { force: true })
}

/** @param {string} name @param {number} ms */
export function recordTime(name, ms) {
  times.set(encodeURIComponent(name), String(ms))
}

/** The file's last time beside other tests, or else a guess. @param {string} name @param {'quick' | 'rest' | 'long'} tier */
export const expectedMs = (name, tier) => Number(times.get(encodeURIComponent(name))) || { quick: 3_000, rest: 30_000, long: 120_000 }[tier]
