// @ts-check
// Compiles the addon while npm installs the package. A failure does not fail the install: the client works without the addon, and the
// first node that starts tries again and reports the reason.
import { addonPath } from './first-use.mjs'
import { isCheckout } from './package-root.mjs'
import { runScript, say } from './steps.mjs'

// A checkout is compiled by scripts/bootstrap.mjs.
if (!isCheckout()) await runScript(async () => { addonPath() }, say)
process.exitCode = 0
