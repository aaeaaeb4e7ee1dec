// @ts-check
// An ESLint rule that turns `const [a, b] = [x, y]` into one declaration for each name. It reports only where that keeps the meaning.

/** @type {import('eslint').Rule.RuleModule} */
export const splitDeclarations = {
  meta: { type: 'suggestion', fixable: 'code', schema: [], messages: { split: 'Declare one name in each statement.' } },
  create: context => ({
    VariableDeclaration(node) {
      const { sourceCode } = context
      const [declarator, ...others] = node.declarations
      if (declarator === undefined || others.length > 0 || node.kind === 'var' || node.parent.type === 'ForStatement') return
      const { id, init } = declarator
      if (id.type !== 'ArrayPattern' || init?.type !== 'ArrayExpression' || Reflect.get(id, 'typeAnnotation') !== undefined) return
      const names = id.elements.flatMap(element => (element?.type === 'Identifier' ? [element.name] : []))
      const values = init.elements.flatMap(element => (element === null || element.type === 'SpreadElement' ? [] : [element]))
      if (names.length === 0 || [id.elements, init.elements, values].some(list => list.length !== names.length)) return
      const [initStart] = sourceCode.getRange(init)
      const [, end] = sourceCode.getRange(declarator)
      const uses = sourceCode.getDeclaredVariables(node).flatMap(({ references }) => references)
      if (uses.map(({ identifier }) => identifier.range?.[0] ?? 0).some(at => at >= initStart && at < end)) return

      const isExported = node.parent.type === 'ExportNamedDeclaration'
      const statement = isExported ? node.parent : node
      const lines = values.map((value, at) => {
        const text = sourceCode.getText(value)
        return `${isExported ? 'export ' : ''}${node.kind} ${names[at]} = ${value.type === 'SequenceExpression' ? `(${text})` : text}`
      })
      const indent = ' '.repeat(sourceCode.getLoc(statement).start.column)
      const losesComment = sourceCode.getCommentsInside(declarator).length > values.flatMap(value => sourceCode.getCommentsInside(value)).length
      context.report({
        node: declarator,
        messageId: 'split',
        // The statement's own range may end with the semicolon that starts the next line.
        fix: fixer => (losesComment ? null : fixer.replaceTextRange([sourceCode.getRange(statement)[0], end], lines.join(`\n${indent}`))),
      })
    },
  }),
}
