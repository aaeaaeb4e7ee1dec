#!/usr/bin/env node
// @ts-check
import { pathToFileURL } from 'node:url'
import { commandPath, SetupError } from '../scripts/install/first-use.mjs'
import { continueOn, requiredNode } from '../scripts/install/pinned-node.mjs'

const node = requiredNode()
if (node !== undefined) continueOn(node, process.argv.slice(1))

try {
  await import(pathToFileURL(commandPath(process.argv.slice(2))).href)
} catch (error) {
  if (!(error instanceof SetupError)) throw error
  process.stderr.write(`karst: ${error.message}\n`)
  process.exitCode = 1
}
