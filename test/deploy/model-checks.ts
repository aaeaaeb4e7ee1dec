/** How the tests of the commands edit a model, and what they assert about it. */
import assert from 'node:assert/strict'
import { configPathOf, type Service } from '../../src/deploy/layout.js'
import { status, stop } from '../../src/deploy/operations.js'
import { isLong } from '../long.js'
import type { Model } from './model.js'

/** Every service runs the given version on its current settings, and no work is left. */
export async function assertSettled(model: Model, version: string): Promise<void> {
  const settings = (text = ''): string => text.replace(/^(join|pd\.endpoints) .*/m, '')
  for (const host of model.hosts.values()) {
    for (const [service, started] of host.running) {
      assert.equal(started.version, version)
      assert.equal(settings(started.config), settings(host.files.get(configPathOf(host.address, service))))
    }
  }
  const { folder: cluster, world } = model.session
  const { problems, notes } = await status(cluster, world)
  assert.deepEqual([...problems, ...notes], [])
}

/**
 * Kills the command after every third of its effects, or in a long run after each, and runs it again.
 * @returns the number of its effects, plus one
 */
export async function interruptEverywhere(
  prepare: () => Promise<Model>,
  command: (model: Model) => Promise<boolean>,
  check: (model: Model) => Promise<void>,
): Promise<number> {
  for (let effects = 1; ; effects += isLong ? 1 : 3) {
    const model = await prepare()
    model.effectsLeft = effects
    const isDone = await command(model).catch((error: unknown) => assert.match(String(error), /killed/))
    const made = effects - model.effectsLeft
    model.effectsLeft = Infinity
    if (isDone !== true) await command(model)
    await check(model)
    if (isDone === true) return made + 1
  }
}

/** Replaces the settings of a section. */
export const set = (model: Model, service: Service, ...lines: string[]): void =>
  model.edit(text =>
    text.replace(new RegExp(`^\\[${service}].*\\n([a-z].*\\n)*`, 'm'), [`[${service}]`, ...lines, ''].join('\n')),
  )

export const runningCount = (model: Model): number =>
  [...model.hosts.values()].reduce((sum, host) => sum + host.running.size, 0)
export const texts = (model: Model): string[] => [...model.history.values()].map(event => event.text)

export async function stopAll(model: Model): Promise<boolean> {
  model.allowsOutage = true
  try {
    return await stop(model.session, [], [])
  } finally {
    model.allowsOutage = false
  }
}
