/**
 * Loads tap without its async hooks. tap follows every promise of the process, only to know which test an uncaught error belongs to, and
 * that slows all code that awaits. Tests run one at a time here, so the error fails the test that is running.
 */
import asyncHooks, { type AsyncHook } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import type { Test } from 'tap'

const { createHook } = asyncHooks
const unused: AsyncHook = { enable: () => unused, disable: () => unused }
asyncHooks.createHook = () => unused
syncBuiltinESMExports()
export const { default: t } = await import('tap')
asyncHooks.createHook = createHook
syncBuiltinESMExports()

function innermost(test: Test): Test {
  const [running] = test.activeSubtests
  return running === undefined ? test : innermost(running as Test)
}

// Node also reports an unhandled rejection here.
process.on('uncaughtException', error => {
  innermost(t).threw(error)
})
