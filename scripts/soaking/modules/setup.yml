# The manual's login. A stand-in cannot export variables, so the second step does.
inputs:
  environment: {}
  access: {}
runs:
  using: composite
  steps:
    - id: login
      uses: aws-actions/configure-aws-credentials@v6
      with:
        role-to-assume: arn:aws:iam::123456789012:role/nyl-${{ inputs.access == 'write' && inputs.environment || 'read' }}
    - shell: bash
      run: |
        cat >> "$GITHUB_ENV" <<END
        AWS_ACCESS_KEY_ID=${{ steps.login.outputs.AccessKeyId }}
        AWS_SECRET_ACCESS_KEY=${{ steps.login.outputs.SecretAccessKey }}
        AWS_SESSION_TOKEN=${{ steps.login.outputs.SessionToken }}
        END
