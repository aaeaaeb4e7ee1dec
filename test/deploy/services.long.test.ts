/** Kills a deployment after each script of TiDB, the monitor and the backup timer, and runs it again. */
import assert from 'node:assert/strict'
import t from 'tap'
import { assertSettled, blank, deployed, redeploy, type ServicesModel } from './services-model.js'

t.test(
  'an interruption anywhere loses no password, opens no port early, and leaves no process on old files',
  async t => {
    const change = (model: ServicesModel): void =>
      model.edit(text => text.replace('# config.log', 'config.log').replace('# retention', 'retention'))
    for (const isChange of [false, true]) {
      let effects = 0
      for (let isDone = false; !isDone;) {
        const model = isChange ? await deployed(t) : blank(t)
        if (isChange) change(model)
        model.scriptsLeft = ++effects
        isDone = await redeploy(model).catch(
          (error: unknown) => !String(error).includes('killed') && assert.fail(error as Error),
        )
        model.scriptsLeft = Infinity
        await redeploy(model)
        await assertSettled(model)
      }
      t.ok(effects > 8)
    }
  },
)
