/** `stop`, `start`, `reload`, and the commands on a stopped cluster, each killed after every effect. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import t from 'tap'
import { deploy, reload, start, stop, upgrade } from '../../src/deploy/operations.js'
import { folder } from '../cli/kit.js'
import { assertSettled, interruptEverywhere, runningCount, set, stopAll, texts } from './model-checks.js'
import { Model, release } from './model.js'

const root = folder(t)
const old = release('0.8.0-1')
const next = release('0.10.0-1')
let models = 0
const blank = (count = 3): Model => new Model(join(root, String(models++)), count)
const redeploy = (model: Model): Promise<boolean> => deploy(model.session, old, [])

async function deployed(count = 3): Promise<Model> {
  const model = blank(count)
  await redeploy(model)
  model.starts.length = 0
  return model
}

t.test('these commands continue after an interruption at any point', async t => {
  const stopped = async (): Promise<Model> => {
    const model = await deployed()
    await stopAll(model)
    return model
  }
  const settled = (model: Model): Promise<void> => assertSettled(model, old.version)
  const isStopped = (left: number) => async (model: Model) => {
    assert.deepEqual([runningCount(model), model.host(2).isInMaintenance], [left, false])
  }
  const upgraded = async (model: Model): Promise<void> => {
    assert.ok(model.starts.every(one => one.endsWith(next.version)))
    await assertSettled(model, next.version)
  }
  const edited = (prepare: () => Promise<Model>) => async (): Promise<Model> => {
    const model = await prepare()
    set(model, 'node', 'log.level = "warn"')
    return model
  }
  const recorded = async (model: Model): Promise<void> => {
    assert.deepEqual(
      texts(model).toSorted(),
      [1, 2, 3].map(at => `the file of the node on 10.0.0.${at} has log.level = "warn" (was "info")`),
    )
    for (const host of model.hosts.values()) assert.match(host.running.get('node')!.config, /warn/)
  }
  const effects = [
    await interruptEverywhere(deployed, stopAll, isStopped(0)),
    await interruptEverywhere(deployed, model => stop(model.session, ['10.0.0.2'], []), isStopped(4)),
    await interruptEverywhere(stopped, model => start(model.session, [], []), settled),
    await interruptEverywhere(stopped, model => upgrade(model.session, next), upgraded),
    await interruptEverywhere(edited(deployed), model => reload(model.session, []), recorded),
    await interruptEverywhere(edited(stopped), redeploy, recorded),
  ]
  t.ok(Math.min(...effects) > 5, effects.join())
})
