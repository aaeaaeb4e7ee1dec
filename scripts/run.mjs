#!/usr/bin/env node
// Usage: run.mjs test|bench|compat [ARGUMENTS…]
// Sets up what the chosen program needs, and runs it. scripts/testing/programs.mjs says which program an argument selects.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { packageRoot } from './install/package-root.mjs'
import { continueOn, requiredNode } from './install/pinned-node.mjs'
import { chooseProgram, programs } from './testing/programs.mjs'

const [script, ...given] = process.argv.slice(2)
const { path, args, setUp } = chooseProgram(script, given)
const { status } = spawnSync(process.execPath, [join(packageRoot, 'scripts/bootstrap.mjs'), ...setUp], { stdio: 'inherit' })
if (status !== 0) process.exit(status ?? 1)

// The test runner chooses the Node of its own children, and a program that is set up with --dist loads no addon.
const node = path === programs.test.usual.path || setUp.includes('--dist') ? undefined : requiredNode()
if (node !== undefined) continueOn(node, [join(packageRoot, path), ...args])

// The program runs in this process, so that it receives the signals that npm forwards.
process.argv.splice(1, Infinity, join(packageRoot, path), ...args)
await import(pathToFileURL(process.argv[1]).href)
