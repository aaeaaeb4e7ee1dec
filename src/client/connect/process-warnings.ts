import { Warnings } from '../warnings.js'

/** Emits each warning once per process. That state is the process's on purpose: a program with many clients has made one mistake. */
export const processWarnings = new Warnings((code, text) => {
  process.emitWarning(text, { type: 'KarstWarning', code })
})
